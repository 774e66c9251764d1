package repair

import "github.com/hawserfs/hawser/internal/mutation"

// A rule is a safety check. Tests disable one rule at a time to show that they detect its
// absence.
type rule uint8

const (
	ruleDisk rule = 1 << iota // a set's members are on disks of its class
)

// rulesOff has the rules that a test has switched off.
var rulesOff rule

// on reports whether a rule is in force. Only mutation tests switch rules off.
func on(r rule) bool { return !mutation.Enabled || rulesOff&r == 0 }
