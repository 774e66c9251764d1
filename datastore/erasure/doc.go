// Package erasure encodes blobs into shards and reconstructs missing shards.
//
// A blob is split into k contiguous data shards of equal length (cluster.Code.ShardLen), so that
// reading a range touches few of them. The last ones are padded with zeros. The m parity shards
// are a Reed-Solomon code over GF(2^8), with the Vandermonde matrix of klauspost/reedsolomon.
// Any k shards determine the others byte by byte, so a range of a lost shard needs only the same
// range of k others.
//
// The encoding is a stored format and must never change. TestGolden checks it.
package erasure
