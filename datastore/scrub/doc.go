// Package scrub verifies every copy in a store, and repairs corrupt or missing ones from the
// other members of their replica sets. Each node scrubs its own stores. A Scrubber performs
// single steps, and a Runner schedules them.
//
// A pass reads the store in the order of its log, and then compares its keys with the Catalog's list of the
// copies that the store should have (order.go).
//
// A copy that seems corrupt or missing is looked up again at a read index, and is
// skipped if its blob has been freed or moved. Otherwise the Scrubber fetches a replacement,
// verifies it, stores it and reads it back.
//
// If the Catalog cannot answer for one group, the pass goes on: it verifies the checksums of that
// group's copies, and counts that it could not compare them with the metadata.
//
// A pass is spread over most of a long period and is rate-limited, so that clients hardly notice
// it. Its position is saved on the disk. Copies that reads found corrupt or missing ("doubts")
// are checked ahead of the pass. Failed repairs are recorded, reported and retried.
//
// A census finds the missing copies much sooner than a pass, because it reads no data (census.go).
//
// For a census, each disk compares one checksum of its list of copies with each volume at every start. It
// compares the lists themselves only for a volume whose checksum differs. That also happens if the disk has
// missed deletions while it was away, holds the remains of an interrupted write, or is being written to without
// a pause.
//
// # Invariants
//
// A corrupt copy is replaced only by a durable one that matches the blob's record
// (Scrubber.repair), so an interrupted scrub loses nothing. A readable copy that matches the
// record is never replaced (Scrubber.heal and segment.Store.Replace).
package scrub
