// Package placement decides which stores a blob is put to, and from which of
// them it is read.
//
// A put goes to all members of one replica set in parallel. It may make further
// attempts, each on another set and under another blob id. The first attempt to
// complete wins; the others leave orphans that nothing refers to.
//
// A slow store makes the put wait. After 200 ms, or four times the usual latency,
// the put may hedge once, within a budget, to a set of the same size.
//
// An unavailable store makes the put fail over. A store is unavailable if it is
// confirmed down, it returns an error, its node does not respond to pings, or it
// has stopped completing puts. Only then may a put use a reduced set, which has
// fewer members than Options.Copies but never fewer than Options.MinCopies.
//
// A read asks the nearest member. If that has no good copy, or is slow, the
// next one is asked as well.
package placement
