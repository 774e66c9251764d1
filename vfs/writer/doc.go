// Package writer numbers the commands and blobs of one front-end in one Raft group. Each
// incarnation has its own id and can be fenced, so a command executes exactly once and a blob id
// is never reused.
//
// A Writer opens a Session, and replaces it when it is fenced. The Session sends commands in
// parallel lanes. Each lane has one command in flight, with the lane's next sequence number, and
// the same bytes are retried until the outcome is known. The state machine recognizes a duplicate
// by its lane and sequence number.
//
// A blob id consists of the session's id and a counter. Every command carries the session's
// low-water mark, below which all blobs are either committed or abandoned. That tells the garbage
// collector which unreferenced blobs can no longer be committed. An idle front-end sends an empty
// command for that purpose.
package writer
