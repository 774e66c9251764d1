package volume

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/acl"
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

// TestGrowthOfReservationsAndACLs checks that a reservation and a longer ACL count as growth, and
// that the other uses of their commands, which include freeing space, do not.
func TestGrowthOfReservationsAndACLs(t *testing.T) {
	w := newMetered(t, 0)
	file := w.create("file")
	want := func(c fsm.Body, grows bool) {
		t.Helper()
		if w.view.Grows(fsm.AppendCommand(nil, fsm.Envelope{}, c)) != grows {
			t.Errorf("Grows(%T%+[1]v) is %t", c, !grows)
		}
	}
	want(reserveRange(file, 0, 100), true)
	want(Punch{Ino: file, Len: 100}, false)
	want(Punch{Ino: file, Len: 100, Extend: true}, false)

	setACL := func(list cluster.ACL) SetAttr {
		return SetAttr{Ino: file, Attr: cluster.SetAttr{Mask: cluster.SetACL, ACL: list}}
	}
	want(setACL(acl.New(acl.Entries(&cluster.Attr{Type: cluster.TypeRegular, Mode: 0o644})...)), false) // the mode can express it
	want(setACL(testACL.ACL), true)
	want(IfUnchanged{Ino: file, Command: setACL(testACL.ACL)}, true)
	w.must("", setACL(testACL.ACL))
	want(setACL(testACL.ACL), false)
	want(setACL(""), false)
	want(emptying(file), false)
}
