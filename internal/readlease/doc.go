// Package readlease holds the rules that let a member of a Raft group serve linearizable
// reads from its own replica. It does no I/O and reads no clock, so that package group
// and the simulator run the same code.
//
// An entry is exposed once any member may apply it. A read is linearizable if it sees
// every relevant entry that was exposed before it began. These rules ensure that:
//
//  1. The leader grants a lease only after a quorum has confirmed its term. The holder
//     counts the lease from before its request, so every lease starts before the next
//     leader is elected.
//  2. The holder uses a lease only after applying the leader's log as of the grant.
//  3. The leader exposes a later entry only when each holder has acknowledged it or its
//     lease has expired. This also binds a leader that has stepped down.
//  4. The holder reads locally only if it has applied every relevant entry it received.
//  5. A lease ends when its holder sees a later term or a new configuration.
//  6. A new leader assumes that every member has just been granted a lease, until that
//     member responds in the new term.
//
// Times are readings of the local lease clock (package leaseclock). Clocks need not agree,
// but each must advance by at least Hold while any other advances by Duration.
package readlease

import "time"

const (
	// Duration is how long a leader honors a lease. It is part of the peer protocol: a
	// new leader relies on the value that its predecessors used.
	Duration = 150 * time.Millisecond
	// Hold is how long a holder uses a lease. The remainder allows for clock drift.
	Hold = Duration * 4 / 5
	// RenewEvery is the least time between two requests of a holder.
	RenewEvery = Hold / 3
)
