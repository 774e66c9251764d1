// Package datastore stores file contents as blobs. Its code is in the subpackages:
//
//	checksum   the crc32c of each 4 KiB block, and of a whole blob
//	bufpool    pooled payload buffers
//	erasure    encodes blobs into shards and reconstructs them
//	segment    stores the blobs of one disk
//	blob       transfers blobs between nodes
//	placement  chooses the stores that a blob is written to and read from
//	repair     creates replica sets and replaces their members
//	scrub      verifies stored copies and repairs bad ones
//	recode     converts blobs between replicas and shards
//	pack       merges small extents and compacts underused blobs
//	collect    deletes unreferenced blobs
//	pace       limits the rate of background jobs
//
// A blob is written once, under an id that is never reused, and each 4 KiB of it has a checksum.
// A read therefore returns either the right data or an error: a copy cannot be stale, and two
// copies cannot differ.
package datastore
