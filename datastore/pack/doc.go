// Package pack rewrites small and fragmented data into large blobs. A Packer runs on the leader
// of a volume's group, and does four things:
//
//   - Packing moves the inline data of small writes from the state machine into blobs of a few
//     MiB, which many files share.
//   - Defragmentation, in the same pass, merges many short extents into one.
//   - Compaction moves the live data out of blobs that are less than half referenced ("thin"
//     blobs), so that they can be deleted.
//   - Striping moves a file's data to the replica sets of its stripe units.
//
// The volume marks each 4 MiB window of a file that gets a small write, and the packer judges each
// window by its own age and shape. A fragmented window is joined at once if that is cheap in
// relation to the writes. Otherwise it is parked until its file is idle, and until no snapshot or
// clone shares its data.
//
// Each job reads the current data, writes a new blob, and proposes moves that the state machine
// applies only to unchanged extents. Crashes, concurrent packers, and concurrent writes,
// truncations, clones or removals therefore lose nothing. At worst they leave an unreferenced
// blob for the garbage collector. Readers see the same bytes before and after, and the old blob
// remains for a while for reads in flight.
package pack
