package rulebook_test

import (
	"math/bits"
	"testing"

	"github.com/hawserfs/hawser/tools/rulebook"
)

// TestBit checks that a rule is found in each package that has rules, and that an unknown rule
// is not.
func TestBit(t *testing.T) {
	for _, c := range [][2]string{
		{"cluster/fsm/volume", "ruleOwnBlob"},
		{"cluster/fsm/volume", "ruleDelegated"},
		{"datastore/blob", "ruleRenewed"},
		{"datastore/collect", "ruleEverywhere"},
		{"datastore/placement", "ruleRebuilt"},
		{"datastore/recode", "ruleVerify"},
		{"datastore/scrub", "ruleAgain"},
	} {
		if n := bits.OnesCount32(rulebook.Bit(c[0], c[1])); n != 1 {
			t.Errorf("%v: %d bits", c, n)
		}
	}
	if a, b := rulebook.Bit("datastore/collect", "ruleSettled"), rulebook.Bit("datastore/collect", "ruleEverywhere"); a == b {
		t.Error("two rules have the same bit")
	}
	defer func() {
		if recover() == nil {
			t.Error("a rule was found that is not there")
		}
	}()
	rulebook.Bit("datastore/collect", "ruleThatThereIsNot")
}
