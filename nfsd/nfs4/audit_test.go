package nfs4

import (
	"cmp"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/fileaudit"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// TestAuditColumn checks that each operation of each minor version says how the access log records it,
// and that one which changes the file system is recorded as a change.
func TestAuditColumn(t *testing.T) {
	for minor := range uint32(3) {
		for op := proto.OpAccess; op <= proto.MaxOp42; op++ {
			switch o := lookupOp(op, minor); {
			case o == nil || o.do == nil:
			case o.audit == 0:
				t.Errorf("%v of NFSv4.%d lacks the audit column", op, minor)
			case o.audit.Modifies() != (o.flags&modifies != 0), o.audit != fileaudit.Never && o.flags&needCur == 0:
				t.Errorf("%v of NFSv4.%d is recorded as %q, which contradicts its flags", op, minor, o.audit)
			}
		}
	}
}

type auditEvents []fileaudit.Event

func (l *auditEvents) Record(e fileaudit.Event)   { *l = append(*l, e) }
func (*auditEvents) Found(fileaudit.Target, bool) {}

// A lostRemoval is a file system that executes removals, but loses their results.
type lostRemoval struct{ vfs.FS }

func (fs lostRemoval) Remove(r *vfs.Request, dir vfs.File, name string) (vfs.ChangeInfo, error) {
	_, err := fs.FS.Remove(r, dir, name)
	return vfs.ChangeInfo{}, cmp.Or(err, error(cluster.EAGAIN))
}

// TestAuditUnknown loses the result of a removal that has taken effect, so that its retry finds no file.
// The removal must have one event, with the result unknown.
func TestAuditUnknown(t *testing.T) {
	x, got := newExportTree(t), new(auditEvents)
	x.export("/ *(rw,no_root_squash,insecure,audit=changes)")
	s := newRig(t, func(c *Config) {
		x.configure(c)
		c.FS, c.Audit = lostRemoval{x.mem}, got
	}).newSession("a")
	dir := putfh(x.mem.AppendHandle(nil, x.files["/main"]))
	s.ends(proto.ErrDelay, dir, named(proto.OpRemove, "f"))
	s.ends(proto.ErrNoent, dir, named(proto.OpRemove, "f"))
	if len(*got) != 1 || (*got)[0].Result != fileaudit.Unknown || (*got)[0].Target.Name != "f" {
		t.Errorf("got the events %+v", *got)
	}
}

// TestAuditedFilesAreNotWriteDelegated creates and opens files for writing where write delegations are enabled. Under the
// option audit= the client must get none, because it would send other users' changes with the holder's credential.
func TestAuditedFilesAreNotWriteDelegated(t *testing.T) {
	for level, want := range map[string]bool{"none": true, "changes": false} {
		bubble.Test(t, func(t *testing.T) {
			x := newExportTree(t)
			x.export("/ *(rw,no_root_squash,insecure,audit=" + level + ")")
			r, s, _ := cbRig(t, func(c *Config) {
				x.configure(c)
				c.Delegate, c.DelegateWrite = func(vfs.Volume) bool { return true }, true
			})
			r.run()
			created, _ := s.createFor(s.root(), "new", xorWrite)
			opened, st := s.openFor(s.root(), openHow{name: "f", access: proto.ShareAccessBoth})
			if st != proto.OK || (created.kind == proto.OpenDelegateWrite) != want || (opened.kind == proto.OpenDelegateWrite) != want {
				t.Errorf("audit=%s: a new file gets %+v, and an existing one %v, %+v", level, created, st, opened)
			}
		})
	}
}

// TestInnerExportsInheritAudit reads and removes a file in an inner export. The exports around it must decide how
// many of the two are recorded, unless a rule for the client says otherwise.
func TestInnerExportsInheritAudit(t *testing.T) {
	const rule, inner = " *(rw,no_root_squash,insecure", "/main/p/a *(rw,no_root_squash,insecure"
	for _, c := range []struct {
		exports []string
		want    int
	}{
		{[]string{inner + ")", "/" + rule + ",audit=access)"}, 2},
		{[]string{inner + ")", "/main" + rule + ",audit=changes)", "/main/p" + rule + ")"}, 1},
		{[]string{inner + ",audit=changes)", "/main/p" + rule + ",audit=access)"}, 2},
		{[]string{inner + ")", "/main/p 203.0.113.1(audit=access)"}, 2},
		{[]string{inner + ")", "/main/p 203.0.113.1(audit=access)" + rule + ")"}, 0},
		{[]string{inner + ",audit=none)", "/" + rule + ",audit=access)"}, 0},
		{[]string{inner + ")", "/main/p" + rule + ",audit=none)", "/" + rule + ",audit=access)"}, 0},
		{[]string{inner + ")", "/main/p/b" + rule + ",audit=access)", "/other" + rule + ",audit=access)"}, 0},
	} {
		x, got := newExportTree(t), new(auditEvents)
		x.export(c.exports...)
		s := newRig(t, func(c *Config) {
			x.configure(c)
			c.Audit = got
		}).newSession("a")
		dir := x.mem.AppendHandle(nil, x.files["/main/p/a"])
		if _, st := s.openFor(dir, openHow{name: "secret", access: proto.ShareAccessRead}); st != proto.OK {
			t.Fatalf("%q: OPEN has the status %v", c.exports, st)
		}
		s.ends(proto.OK, putfh(dir), named(proto.OpRemove, "f"))
		if len(*got) != c.want {
			t.Errorf("%q: got the events %+v, want %d", c.exports, *got, c.want)
		}
	}
}
