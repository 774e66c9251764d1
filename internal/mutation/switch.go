package mutation

import "sync/atomic"

var broken [numRules]atomic.Bool

// Broken reports whether a test has switched the rule off.
func (r Rule) Broken() bool { return Enabled && broken[r].Load() }

// Holds reports whether the rule is in force.
func (r Rule) Holds() bool { return !Enabled || !broken[r].Load() }

// Break switches rules off in the whole process, until Restore is called.
func Break(rules ...Rule) {
	for _, r := range rules {
		broken[r].Store(true)
	}
}

// Restore puts every rule back in force.
func Restore() {
	for r := range broken {
		broken[r].Store(false)
	}
}
