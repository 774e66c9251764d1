package segment

import (
	"sync/atomic"

	"github.com/hawserfs/hawser/internal/mutation"
)

// A rule is one of those that copies are made whole by. Tests switch rules off,
// one at a time, to show that they would notice.
type rule uint32

// The rules.
const (
	ruleReplaceBad   rule = 1 << iota // a copy that can be read is not replaced
	ruleReplaceBooks                  // a copy that is replaced leaves the books with its record
)

// rulesOff has the rules that a test has switched off.
var rulesOff atomic.Uint32

// on reports whether a rule is in force. Only mutation tests switch rules off.
func on(r rule) bool { return !mutation.Enabled || rulesOff.Load()&uint32(r) == 0 }
