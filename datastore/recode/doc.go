// Package recode changes the form of blobs while their files are in use: between replicas and
// shards, between disk classes, and back from a remote.
//
// A Recoder encodes the blobs in the volume's encoding queue once they are cold. The queue is in
// the state machine, so a new leader continues it. A Converter applies a new class to a
// directory tree.
//
// To recode a blob, the Recoder reads it whole, verifies it against its recorded checksum,
// writes the new form under a new blob id, and switches to it with one command. The old form
// then becomes garbage. An interruption leaves one of the two forms in use, and at worst an
// unreferenced blob for the garbage collector, so any node may repeat any step.
//
// # Invariants
//
// Recoding never leaves a blob less redundant than any file that uses it requires (Form.weaker).
//
// # Clones
//
// A conversion does not restripe data that is shared with a clone, and keeps the redundancy and disks that the
// other file needs.
package recode
