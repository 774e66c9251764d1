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
//
// # Times and bounds
//
// These times are those of the default pack.after, and scale with it:
//
//   - Inline data moves into a blob when its window has had no small write for a minute, or has waited for ten.
//     It moves at once if the volume holds half of pack.max_inline.
//   - A join is cheap if it rewrites at most seven times as much as the writes that have fragmented the window.
//   - Any other join waits until the file has been idle for ten minutes, or the window for 43 hours. The ten
//     minutes double each time that the file changes after such a join.
//   - A thin blob is compacted when its files have been idle for a minute, or the blob has waited for a minute.
//     The blobs of very large, busy files wait for up to ten.
//
// A small file that is written while the volume holds pack.max_inline of inline data keeps a blob of its own.
// Writes in flight, clones, restores and migrations can exceed that bound. It does not count files of up to 1
// KiB, or inline data that only snapshots have.
//
// Data that a snapshot or a clone shares is joined only once they have released it, because it would otherwise
// be stored twice. An image that is overwritten between all of its snapshots therefore stays fragmented. A
// window that release 0.5 has left fragmented is joined only after another small write to it. Compaction
// searches the extents of a blob's files, so it takes longer for larger files.
package pack
