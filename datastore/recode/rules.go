package recode

import "github.com/hawserfs/hawser/internal/mutation"

// A rule is one of the checks that the safety of data rests on. Tests switch
// rules off, one at a time, to show that they would notice.
type rule uint8

const (
	ruleVerify  rule = 1 << iota // what is put is what the record tells of
	ruleUnknown                  // a blob whose command has no known outcome is not given up
	rulePinned                   // a blob stays on the disks that one of its files asks for
	ruleWeaker                   // a blob survives as many losses as each of its files asks for
)

// rulesOff has the rules that a test has switched off.
var rulesOff rule

// on reports whether a rule is in force. Only mutation tests switch rules off.
func on(r rule) bool { return !mutation.Enabled || rulesOff&r == 0 }
