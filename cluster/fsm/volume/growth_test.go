package volume

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

func TestGrowthOfRollbacksAndIndexes(t *testing.T) {
	w := newMetered(t, 0)
	want := func(c fsm.Body, grows bool) {
		t.Helper()
		if w.view.Grows(fsm.AppendCommand(nil, fsm.Envelope{Kind: c.Kind()}, c)) != grows {
			t.Errorf("Grows(%T%+[1]v) is %t", c, !grows)
		}
	}
	want(IfUnchanged{Command: Clone{Src: 2, Dst: 3}}, true)
	want(IfUnchanged{Command: SetXattr{Ino: 2, Name: "user.a"}}, true)
	want(IfUnchanged{Command: Remove{Dir: cluster.RootIno, Name: "a"}}, false)
	want(IndexParents{}, true)
	w.must("", IndexParents{})
	want(IndexParents{}, false)
}
