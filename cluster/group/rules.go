package group

import (
	"sync/atomic"

	"github.com/hawserfs/hawser/internal/mutation"
)

// A rule is one of the conditions that make it safe to replicate an entry while the leader is
// still writing it (see tail.go), or to read under a lease. Mutation tests disable one rule at a
// time, to show that they detect its absence.
type rule uint32

// The rules.
const (
	ruleClamp  rule = 1 << iota // no follower receives a commit index beyond the leader's disk
	ruleGate                    // no state machine applies an entry that is not on its own disk
	ruleSettle                  // a former leader acknowledges nothing that is not on its disk
	ruleWait                    // only commands return before they are on disk
	ruleStop                    // a leader whose log cannot be written accepts no more entries

	ruleLeaseGate    // no entry is exposed before the holders of read leases have it
	ruleLeaseInherit // a new leader honors the read leases of earlier terms
)

// rulesOff holds the rules that a test has disabled.
var rulesOff atomic.Uint32

// on reports whether a rule is in force. Only mutation tests switch rules off.
func on(r rule) bool { return !mutation.Enabled || rulesOff.Load()&uint32(r) == 0 }
