// Package rulebook numbers the safety rules that packages had up to release 0.3.
//
// Deprecated: Tests switch rules off by name, through the package internal/mutation.
package rulebook

import (
	"fmt"
	"slices"
)

// rules has the rules of each package, in the order of their bits.
var rules = map[string][]string{
	"cluster/fsm/volume": {
		"ruleOwnBlob", "ruleLowWater", "ruleOnce", "ruleNotGarbage", "ruleEpoch", "ruleWritable", "ruleNewBlob",
		"ruleBlobBounds", "ruleCollect", "ruleQuiet", "ruleRetire", "ruleSetEpoch", "ruleConflict", "ruleShare",
		"ruleHeld", "ruleHeldOver", "ruleReaped", "ruleStates", "ruleSameBytes", "ruleSameExtent", "ruleMarked",
		"ruleSetCode", "ruleRecodeSame", "ruleRecodeFrom", "ruleConversionEnds", "ruleSetDisk", "ruleDelegated",
	},
	"cluster/group": {
		"ruleClamp", "ruleGate", "ruleSettle", "ruleWait", "ruleStop", "ruleLeaseGate", "ruleLeaseInherit",
	},
	"datastore/blob":      {"ruleRenewed"},
	"datastore/collect":   {"ruleSettled", "ruleEverywhere"},
	"datastore/placement": {"ruleRebuilt", "ruleDisk"},
	"datastore/recode":    {"ruleVerify", "ruleUnknown", "rulePinned", "ruleWeaker"},
	"datastore/repair":    {"ruleDisk"},
	"datastore/scrub":     {"ruleFresh", "ruleVerify", "ruleAgain"},
	"datastore/segment":   {"ruleReplaceBad", "ruleReplaceBooks"},
}

// Bit returns the bit of a rule in a package of this module, such as ruleEpoch in
// cluster/fsm/volume. It panics if the rule does not exist.
func Bit(pkg, name string) uint32 {
	i := slices.Index(rules[pkg], name)
	if i < 0 {
		panic(fmt.Errorf("rulebook: %s has no rule %s", pkg, name))
	}
	return 1 << i
}
