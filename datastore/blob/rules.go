package blob

import "github.com/hawserfs/hawser/internal/mutation"

// A rule is a check that protects data. Tests disable one rule at a time to show that they
// detect its absence.
type rule uint32

// The rules.
const (
	ruleRenewed rule = 1 << iota // a pull succeeds only if the stored copy has its epoch or a later one
)

// rulesOff has the rules that a test has switched off.
var rulesOff rule

// on reports whether a rule is in force. Only mutation tests switch rules off.
func on(r rule) bool { return !mutation.Enabled || rulesOff&r == 0 }
