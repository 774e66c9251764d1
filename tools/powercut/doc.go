// Package powercut tests that a volume's background jobs survive an interruption at any point.
// It covers repair and drain of replicas and shards (replacing a member of a set), rebalancing,
// garbage collection, recoding, conversion to and from an erasure code, packing and compaction.
// It also covers the moves with which a store empties its old segments.
//
// Each job runs on real stores (datastore/segment), a real state machine and the real protocol
// between them. All of them lose power at the nth sync of any of their files, which loses all,
// half or none of the unsynced data. The test then reopens everything and resumes the job. It
// checks that no referenced data is lost, that no garbage remains, and that the job finishes.
//
// Streams of WRITEs that the production front-end joins get the same power cuts. No answered WRITE may be
// lost, and none may execute twice when it is retransmitted.
//
// The Raft log is not under test: proposed commands are reapplied, as from a log that survived.
// Scrubbing has similar tests in datastore/scrub.
//
// By default the tests cut the power at a sample of the syncs. With HAWSER_CUTS=1 they cut it
// before every sync and every other change to a file.
package powercut
