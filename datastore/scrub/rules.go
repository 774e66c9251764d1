package scrub

import (
	"sync/atomic"

	"github.com/hawserfs/hawser/internal/mutation"
)

// A rule is a check that keeps repairs safe. Tests disable one rule at a time to show that they
// detect its absence.
type rule uint32

// The rules.
const (
	ruleFresh  rule = 1 << iota // a suspected fault is confirmed at a read index
	ruleVerify                  // a fetched copy is verified against the blob's record
	ruleAgain                   // a repaired copy is read back before it counts as repaired
)

// rulesOff has the rules that a test has switched off.
var rulesOff atomic.Uint32

// on reports whether a rule is in force. Only mutation tests switch rules off.
func on(r rule) bool { return !mutation.Enabled || rulesOff.Load()&uint32(r) == 0 }
