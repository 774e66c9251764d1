package volume

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// The first release stops at any kind after KindRecallDelegations.
func TestOnlyCommandsOfTheFirstReleaseNeedNoLevel(t *testing.T) {
	for kind, c := range commands {
		if c.apply == nil {
			continue
		}
		base := fsm.Kind(kind) <= KindRecallDelegations
		if f := c.feature; f.Name == "" || f.Level < cluster.Level1 || f.Level > cluster.NewestLevel || base != (f.Level == cluster.Level1) {
			t.Errorf("kind %d has the feature %+v", kind, f)
		}
	}
}

func TestPrefixesBelongToTheCore(t *testing.T) {
	for p, known := range knownPrefixes {
		if known && !fsm.IsCorePrefix(byte(p)) {
			t.Errorf("prefix %q is the engine's", byte(p))
		}
	}
}
