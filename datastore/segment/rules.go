package segment

import (
	"sync/atomic"

	"github.com/hawserfs/hawser/internal/mutation"
)

// A rule is a check that keeps Replace safe. Tests disable one rule at a time to show that they
// detect its absence.
type rule uint32

// The rules.
const (
	ruleReplaceBad   rule = 1 << iota // a copy that can be read is not replaced
	ruleReplaceBooks                  // a replaced copy is accounted as dead
)

// rulesOff has the rules that a test has switched off.
var rulesOff atomic.Uint32

// on reports whether a rule is in force. Only mutation tests switch rules off.
func on(r rule) bool { return !mutation.Enabled || rulesOff.Load()&uint32(r) == 0 }
