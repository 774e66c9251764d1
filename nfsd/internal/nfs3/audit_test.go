package nfs3

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/fileaudit"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// TestAuditColumn checks that each procedure says how the access log records it, and that one which
// changes the file system is recorded as a change.
func TestAuditColumn(t *testing.T) {
	for _, p := range procedures[procNull+1:] {
		if p.audit == 0 || p.audit.Modifies() != (p.flags&modifies != 0) {
			t.Errorf("%s has the audit column %q", p.name, p.audit)
		}
	}
}

type events []fileaudit.Event

func (l *events) Record(e fileaudit.Event)   { *l = append(*l, e) }
func (*events) Found(fileaudit.Target, bool) {}

// take describes and forgets the events.
func (l *events) take() string {
	var list []string
	for _, e := range *l {
		list = append(list, strings.Join(strings.Fields(fmt.Sprintln(e.Op, e.Result, e.UID, e.From.Name, e.Target.Name)), " "))
	}
	*l = nil
	return strings.Join(list, ", ")
}

// TestAuditLevels makes every call as a squashed root under each value of audit=. The recorder must get
// exactly the events of that value, with the user before squashing, and none for a retransmission.
func TestAuditLevels(t *testing.T) {
	const changes = "write ok 0, setattr ok 0, create ok 0 new, create ok 0 dir, create ok 0 symlink, create ok 0 fifo, " +
		"link ok 0 link, rename ok 0 new renamed, remove ok 0 renamed, remove ok 0 dir"
	for level, want := range map[string]string{
		"none": "", "changes": changes, "access": changes + ", access ok 0, read ok 0, list ok 0, list ok 0",
	} {
		r, got := newRig(t), new(events)
		r.export(vfs.Root, "rw,root_squash")
		dir, f := r.mkdir("d"), r.create("f", 0o644)
		r.export(vfs.Root, "rw,root_squash,audit="+level)
		r.p.id.Guard.RecordTo(got)
		for _, m := range r.changes(dir, f) {
			r.want(statusOK, m)
			r.want(statusOK, m)
		}
		for _, m := range r.queries(dir, f) {
			r.want(statusOK, m)
		}
		equal(t, "audit="+level, got.take(), want)
	}
}

// TestAuditOutcomes checks the calls whose event depends on more than their procedure.
func TestAuditOutcomes(t *testing.T) {
	r, got := newRig(t), new(events)
	secret := r.create("secret", 0o600)
	r.create("shared", 0o666)
	r.uid = 7
	own := r.create("own", 0o600)
	r.uid = 0
	private := r.ok(procMkdir, r.root, "private", withMode(0o700)).opaque
	r.export(vfs.Root, "rw,audit=access")
	r.p.id.Guard.RecordTo(got)
	r.uid = 7
	for _, c := range []struct {
		st   status
		call message
		want string
	}{
		{statusOK, r.message(procAccess, secret, 0x3f), "access denied 7"},
		{statusOK, r.message(procAccess, r.root, 0x3f), ""},
		{errAccess, r.read(secret), "read denied 7"},
		{errAccess, r.message(procLookup, private, "x"), "lookup denied 7 x"},
		{errPerm, r.message(procSetattr, secret, withMode(0o644), 0), "setattr denied 7"},
		{errPerm, r.setACL(secret, aclAccess, sharedACL(7, 0o660), nil), "setattr denied 7"},
		{statusOK, r.setACL(own, aclAccess, sharedACL(8, 0o660), nil), "setattr ok 7"},
		{statusOK, r.setACL(own, aclAccess, sharedACL(8, 0o660), nil), ""},
		{errNoent, r.message(procRemove, r.root, "missing"), ""},
		{statusOK, r.message(procCreate, r.root, "shared", 0, noAttrs), ""},
		{statusOK, r.message(procCreate, r.root, "shared", 0, withSize(0)), "setattr ok 7 shared"},
	} {
		r.want(c.st, c.call)
		equal(t, procedures[c.call.proc].name, got.take(), c.want)
	}

	r.uid = 0
	r.want(statusOK, r.message(procRename, r.root, "shared", r.root, "secret"))
	if e := (*got)[0]; e.Target.File.Ino == 0 || e.Replaced == 0 || e.Replaced == e.Target.File.Ino {
		t.Errorf("the event of a rename does not have both files: %+v", e)
	}
	got.take()

	cred := oncrpc.Cred{GSS: &oncrpc.GSSCred{Principal: "eve@LAB", UID: 9}}
	var out xdr.Encoder
	r.p.ServeRPC(&oncrpc.Call{Version: Version, Procedure: procRead, Cred: cred, Args: xdr.NewDecoder(r.read(secret).args)}, &out)
	if len(*got) != 1 || (*got)[0].Principal != "eve@LAB" || (*got)[0].UID != 9 {
		t.Errorf("a Kerberos user's call has the events %+v", *got)
	}
}

// A lostRemoval is a file system that executes removals, but loses their results.
type lostRemoval struct{ vfs.FS }

func (fs lostRemoval) Remove(r *vfs.Request, dir vfs.File, name string) (vfs.ChangeInfo, error) {
	_, err := fs.FS.Remove(r, dir, name)
	return vfs.ChangeInfo{}, cmp.Or(err, error(cluster.EAGAIN))
}

// TestAuditUnknown loses the result of a removal that has taken effect. Its event must have the result unknown.
func TestAuditUnknown(t *testing.T) {
	r, got := newRig(t), new(events)
	r.create("f", 0o644)
	r.export(vfs.Root, "rw,no_root_squash,audit=changes")
	r.p.id.Guard.RecordTo(got)
	r.p.id.FS = lostRemoval{r.p.id.FS}
	var out xdr.Encoder
	args := xdr.NewDecoder(r.message(procRemove, r.root, "f").args)
	r.p.ServeRPC(&oncrpc.Call{Version: Version, Procedure: procRemove, Cred: oncrpc.Cred{Sys: &oncrpc.AuthSys{}}, Args: args}, &out)
	equal(t, "the events", got.take(), "remove unknown 0 f")
}
