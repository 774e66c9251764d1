package fsm

import "github.com/hawserfs/hawser/cluster"

// A refusal is kept among a command's events, which are discarded when it fails.
type refusal cluster.Errno

// Refuse records that the current command must fail with e. It lets a Core enforce a
// rule in a helper that all its commands share. The Core must return Refusal.
func (tx *Tx) Refuse(e cluster.Errno) { tx.Publish(refusal(e)) }

// Refusal returns the first error that the current command passed to Refuse, or OK.
func (tx *Tx) Refusal() cluster.Errno {
	for _, event := range tx.events[tx.mark:] {
		if e, ok := event.(refusal); ok {
			return cluster.Errno(e)
		}
	}
	return cluster.OK
}
