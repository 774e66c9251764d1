package recode

import "github.com/hawserfs/hawser/internal/mutation"

// A rule is a check that protects data. Tests disable one rule at a time to show that they
// detect its absence.
type rule uint8

const (
	ruleVerify  rule = 1 << iota // the data is verified against the blob's record before it is written
	ruleUnknown                  // a new blob is not finished while its command's outcome is unknown
	rulePinned                   // a blob stays on the disks that one of its files asks for
	ruleWeaker                   // a blob survives as many losses as each of its files asks for
)

// rulesOff has the rules that a test has switched off.
var rulesOff rule

// on reports whether a rule is in force. Only mutation tests switch rules off.
func on(r rule) bool { return !mutation.Enabled || rulesOff&r == 0 }
