package nfs3

import (
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/vfs"
)

// A wireACL has a tag, an id and the rights for each entry. The tests' files belong to user 1 and group 1.
type wireACL words

// modeACL is the minimal ACL of a mode.
func modeACL(mode uint32) wireACL {
	return wireACL{1, 1, mode >> 6 & 7, 4, 1, mode >> 3 & 7, 16, 0, mode >> 3 & 7, 32, 0, mode & 7}
}

// sharedACL has the entries user:UID:rwx and group::r-x, under a mode.
func sharedACL(uid, mode uint32) wireACL {
	return wireACL{1, 1, mode >> 6 & 7, 2, uid, 7, 4, 1, 5, 16, 0, mode >> 3 & 7, 32, 0, mode & 7}
}

func (l wireACL) encode(flag uint32) words {
	w := append(words{uint32(len(l) / 3), uint32(len(l) / 3)}, l...)
	for i := 2; i < len(w); i += 3 {
		w[i] |= flag
	}
	return w
}

// setACL returns a SETACL with padding after its arguments, as Linux sends it.
func (r *rig) setACL(f []byte, mask int, access, defaults wireACL) message {
	return r.message(procSetACL, f, mask, access.encode(0), defaults.encode(defaultTag), 0, 0)
}

func (r *rig) wantACL(f []byte, access, defaults wireACL) {
	r.Helper()
	got := r.ok(procGetACL, f, aclAllBits).lists
	if want := slices.Concat(access.encode(0), defaults.encode(defaultTag)); !slices.Equal(got, want) {
		r.Errorf("got the ACLs %v, want %v", got, want)
	}
}

// withoutCommit sends a call that must succeed and leave the log as it is.
func (r *rig) withoutCommit(m message) {
	r.Helper()
	before := r.group.Applied()
	r.want(statusOK, m)
	equal(r, "the log's index", r.group.Applied(), before)
}

// newTeamRig returns a rig of user 1, and a directory that this user shares with user 2, also by default.
func newTeamRig(t *testing.T) (r *rig, team []byte) {
	r = newRig(t)
	r.uid = 1
	team = r.mkdir("team")
	r.want(statusOK, r.setACL(team, aclAccess|aclDefault, sharedACL(2, 0o770), sharedACL(2, 0o770)))
	return r, team
}

// TestSetACL sets, limits and removes POSIX ACLs. GETACL, the mode and the rights of the named user must follow.
func TestSetACL(t *testing.T) {
	r, team := newTeamRig(t)
	f := r.create("f", 0o4640)
	r.wantACL(f, modeACL(0o640), nil)
	unsorted := wireACL{32, 0, 0, 16, 0, 0o106, 4, 9, 5, 2, 2, 7, 1, 9, 6}
	equal(t, "the mode", r.want(statusOK, r.setACL(f, aclAccess, unsorted, nil)).attrs[0].mode, 0o4660)
	r.wantACL(f, sharedACL(2, 0o660), nil)
	equal(t, "only the counts", slices.Equal(r.ok(procGetACL, f, aclAccessCount).lists, words{5, 0, 0, 0}), true)

	r.uid = 2
	r.want(statusOK, r.write(f, 0, fileSync, "x"))
	r.want(errPerm, r.setACL(f, aclAccess, sharedACL(3, 0o660), nil))
	r.uid = 1
	r.ok(procSetattr, f, withMode(0o640), 0)
	r.wantACL(f, sharedACL(2, 0o640), nil)
	r.uid = 2
	r.want(errAccess, r.write(f, 0, fileSync, "x"))
	r.uid = 1
	r.want(statusOK, r.setACL(f, aclAccess, modeACL(0o604), nil))
	r.wantACL(f, modeACL(0o604), nil)

	r.want(statusOK, r.setACL(team, aclDefault, nil, modeACL(0o750)))
	r.wantACL(team, sharedACL(2, 0o770), modeACL(0o750))
	r.want(statusOK, r.setACL(team, aclAccess, nil, nil))
	r.wantACL(team, modeACL(0o770), modeACL(0o750))
	r.want(statusOK, r.setACL(team, aclDefault, nil, nil))
	r.wantACL(team, modeACL(0o770), nil)
}

// TestBadSetACL sends calls that must fail with their own status, and leave the ACL as it is.
func TestBadSetACL(t *testing.T) {
	r, team := newTeamRig(t)
	long := modeACL(0o770)
	for uid := range uint32(acl.MaxEntries - 4) {
		long = append(long, 2, 100+uid, 7)
	}
	link := r.ok(procSymlink, r.root, "link", noAttrs, "target").opaque
	r.want(errNospc, r.setACL(team, aclAccess, append(slices.Clone(long), 2, 5, 7), nil))
	r.want(errInval, r.setACL(team, aclAccess, sharedACL(2, 0o770)[3:], nil))
	r.want(errInval, r.setACL(team, aclAccess, append(wireACL{0x10002, 5, 7}, modeACL(0o770)...), nil))
	r.want(errInval, r.message(procSetACL, team, aclAccess, 4, 0, 0, 0))
	r.want(errInval, r.setACL(team, 0x10, nil, nil))
	r.want(errInval, r.message(procGetACL, team, 0x10))
	r.want(errInval, r.setACL(r.create("f", 0), aclDefault, nil, modeACL(0)))
	r.want(errNotsupp, r.setACL(link, aclAccess, modeACL(0), nil))
	equal(t, "a truncated call", r.send(r.message(procSetACL, team, aclAccess, 4, 4)).stat, oncrpc.GarbageArgs)
	r.export(vfs.Root, "ro")
	r.want(errRofs, r.setACL(team, aclAccess, modeACL(0), nil))
	r.wantACL(team, sharedACL(2, 0o770), sharedACL(2, 0o770))

	r.export(vfs.Root, "rw")
	r.want(statusOK, r.setACL(team, aclAccess|aclDefault, long, long))
}

// TestRepeatedACLCostsNoCommit creates objects below a default ACL, and sends the SETACL that Linux sends next.
// That must not be committed, for any user. The same holds in a tree that release 0.4 has migrated.
func TestRepeatedACLCostsNoCommit(t *testing.T) {
	for _, migrated := range []bool{false, true} {
		r, team := newTeamRig(t)
		if migrated {
			a, _ := volume.View{Reader: r.group.Reader()}.Inode(r.file(team).Ino)
			r.must(acl.ToNFS4(&a))
			r.group.do(volume.SetAttr{Ino: a.Ino, Attr: vfs.SetAttr{Mask: cluster.SetACL, ACL: a.ACL}})
		}
		r.wantACL(team, sharedACL(2, 0o770), sharedACL(2, 0o770))
		f := r.ok(procCreate, team, "f", 0, withMode(0o660)).opaque
		dir := r.ok(procMkdir, team, "dir", withMode(0o770)).opaque
		for r.uid = 1; r.uid <= 2; r.uid++ {
			r.withoutCommit(r.setACL(f, aclAccess, sharedACL(2, 0o660), nil))
			r.withoutCommit(r.setACL(dir, aclAccess|aclDefault, sharedACL(2, 0o770), sharedACL(2, 0o770)))
		}
	}
}

// TestExclusiveCreateObeysTheDefaultACL creates files as a mount with noacl does, which sends the mode afterwards.
// An extended or a minimal default ACL must limit that mode, also after a failover, but not a later chmod.
func TestExclusiveCreateObeysTheDefaultACL(t *testing.T) {
	for _, defaults := range []func(mode uint32) wireACL{modeACL, func(mode uint32) wireACL { return sharedACL(2, mode) }} {
		r, team := newTeamRig(t)
		r.want(statusOK, r.setACL(team, aclDefault, nil, defaults(0o750)))
		f := r.ok(procCreate, team, "f", int(vfs.Exclusive), uint64(7)).opaque
		r.failOver()
		r.ok(procSetattr, f, withMode(0o666), 0)
		r.wantACL(f, defaults(0o640), nil)
		r.ok(procSetattr, f, withMode(0o666), 0)
		r.wantACL(f, defaults(0o666), nil)
	}
}

// TestExclusiveCreateObeysAnNFS4ACL creates a file as cp does, below entries for only the owner and a colleague. The mode
// that follows must admit no stranger.
func TestExclusiveCreateObeysAnNFS4ACL(t *testing.T) {
	r := newRig(t)
	r.group.do(volume.SetAttr{Ino: cluster.RootIno, Attr: vfs.SetAttr{Mask: cluster.SetACL, ACL: acl.New(
		acl.Entry{Flags: acl.FileInherit, Who: acl.Owner, Rights: acl.AllRights},
		acl.Entry{Flags: acl.FileInherit, Who: acl.User, ID: 2, Rights: acl.Read},
	)}})
	f := r.ok(procCreate, r.root, "f", int(vfs.Exclusive), uint64(7)).opaque
	r.ok(procSetattr, f, withMode(0o644), 0)
	r.uid = 2
	r.want(statusOK, r.read(f))
	r.uid = 3
	r.want(errAccess, r.read(f))
}

// TestAppendKeepsTheACL opens an existing file as Linux 7.2 does. The SETACL that follows must have no effect and no error
// but the one that Linux ignores, for the owner and a colleague, also if it is retransmitted. Any other SETACL must have its
// effect, at the latest when Linux repeats it after NFS3ERR_STALE.
func TestAppendKeepsTheACL(t *testing.T) {
	r, team := newTeamRig(t)
	open := func() []byte { return r.ok(procCreate, team, "f", 0, withMode(0o660)).opaque }
	f, inherited, own := open(), sharedACL(2, 0o660), sharedACL(3, 0o660)
	set := func(l wireACL) message { return r.setACL(f, aclAccess, l, nil) }
	setfacl := func(l wireACL) {
		r.want(errStale, set(l))
		r.want(statusOK, set(l))
	}
	r.want(statusOK, set(own))
	for _, r.uid = range []uint32{2, 1} {
		open()
		open()
		first := set(inherited)
		r.want(errNotsupp, first)
		r.want(errNotsupp, set(inherited))
		r.want(errNotsupp, first)
		r.wantACL(f, own, nil)
	}
	setfacl(inherited)
	open()
	r.withoutCommit(set(inherited))
	r.wantACL(f, inherited, nil)

	open()
	r.want(statusOK, set(sharedACL(3, 0o640))) // no echo has another mode than its CREATE
	open()
	setfacl(own)
	r.wantACL(f, own, nil)
	r.uid = 2
	r.want(errPerm, set(inherited))
	r.uid = 1
	r.group.clock.Add(int64(2 * reopenTimeout))
	r.want(statusOK, set(inherited))
	r.wantACL(f, inherited, nil)
}

// TestUnexpectedEchoKeepsTheACL disturbs an append of Linux 7.2 between its CREATE and its SETACL, for the owner and a colleague.
// The SETACL must make the client open the file again, the next must get the error that Linux ignores, and the ACL must stay.
func TestUnexpectedEchoKeepsTheACL(t *testing.T) {
	inherited, own := sharedACL(2, 0o660), sharedACL(3, 0o660)
	for name, c := range map[string]struct {
		defaults wireACL // the client has cached sharedACL(2, 0o770)
		disturb  func(*rig)
	}{
		"a failover":        {sharedACL(2, 0o770), (*rig).failOver},
		"a pause":           {sharedACL(2, 0o770), func(r *rig) { r.group.clock.Add(int64(2 * reopenTimeout)) }},
		"a full table":      {sharedACL(2, 0o770), fillReopens},
		"a changed default": {sharedACL(4, 0o770), func(*rig) {}},
		"a removed default": {nil, func(*rig) {}},
	} {
		t.Run(name, func(t *testing.T) {
			r, team := newTeamRig(t)
			open := func() []byte { return r.ok(procCreate, team, "f", 0, withMode(0o660)).opaque }
			f := open()
			r.want(statusOK, r.setACL(f, aclAccess, own, nil))
			r.want(statusOK, r.setACL(team, aclDefault, nil, c.defaults))
			for _, r.uid = range []uint32{1, 2} {
				open()
				c.disturb(r)
				first := r.setACL(f, aclAccess, inherited, nil)
				r.want(errStale, first)
				r.want(errStale, first)
				open()
				second := r.setACL(f, aclAccess, inherited, nil)
				r.want(errNotsupp, second)
				r.want(errNotsupp, second)
				r.wantACL(f, own, nil)
			}

			// cp -p cannot repeat its call. It sets the times first.
			r.uid = 1
			r.ok(procSetattr, f, words{0, 0, 0, 0, serverTime, serverTime}, 0)
			r.want(statusOK, r.setACL(f, aclAccess, sharedACL(5, 0o660), nil))
			r.wantACL(f, sharedACL(5, 0o660), nil)
		})
	}
}

// fillReopens expects as many calls as the table holds, so that it must forget the earlier ones.
func fillReopens(r *rig) {
	for host := range uint64(2 * maxReopens) {
		r.p.reopens.noteCreate(opener{host: host}, 0, &aclDigest{}, r.group.now())
	}
}

// TestDenialIsProtected gives a directory an inheritable denial. NFSACL must show the denial on a new file, and
// refuse each replacement with a status that setfacl reports. A change of only the mode must act as chmod.
func TestDenialIsProtected(t *testing.T) {
	r := newRig(t)
	r.uid = 1
	dir := r.mkdir("dir")
	r.group.do(volume.SetAttr{Ino: r.file(dir).Ino, Attr: vfs.SetAttr{Mask: cluster.SetACL, ACL: acl.New(
		acl.Entry{Deny: true, Flags: acl.FileInherit, Who: acl.User, ID: 3, Rights: acl.Read},
		acl.Entry{Flags: acl.FileInherit, Who: acl.Everyone, Rights: acl.Read | acl.Write | acl.Append | acl.Execute},
	)}})
	r.want(errInval, r.setACL(dir, aclAccess|aclDefault, modeACL(0o777), nil))
	strict := wireACL{1, 1, 7, 2, 3, 0, 4, 1, 0, 16, 0, 7, 32, 0, 0}.encode(defaultTag)
	equal(t, "the default ACL", slices.Equal(r.ok(procGetACL, dir, aclDefault).lists[2:], strict), true)
	r.want(errNotsupp, r.setACL(dir, aclDefault, nil, modeACL(0o777)))
	f := r.ok(procCreate, dir, "f", 0, withMode(0o666)).opaque
	r.want(errNotsupp, r.setACL(f, aclAccess, sharedACL(2, 0o666), nil))
	r.wantACL(f, wireACL{1, 1, 6, 2, 3, 3, 4, 1, 7, 16, 0, 6, 32, 0, 6}, nil)
	r.want(errInval, r.setACL(f, aclAccess, modeACL(0o666), nil))
	masked := wireACL{1, 1, 6, 2, 3, 3, 4, 1, 7, 16, 0, 4, 32, 0, 4}
	equal(t, "the mode", r.want(statusOK, r.setACL(f, aclAccess, masked, nil)).attrs[0].mode, 0o644)
	for uid, st := range map[uint32]status{2: statusOK, 3: errAccess} {
		r.uid = uid
		r.want(st, r.read(f))
	}
}

// addEntry puts an NFSv4 entry before the ACL of f.
func (r *rig) addEntry(f []byte, e acl.Entry) {
	entries := slices.Insert(acl.Entries(r.inode(f)), 0, e)
	r.group.do(volume.SetAttr{Ino: r.file(f).Ino, Attr: vfs.SetAttr{Mask: cluster.SetACL, ACL: acl.New(entries...)}})
}

// TestRevokeApproximateDefault lets user 3 read new files, but not new directories. The default ACL must list that user,
// and the SETACL of a create must keep the right. Removing the entry must fail, and removing the default ACL must end the inheritance.
func TestRevokeApproximateDefault(t *testing.T) {
	r, team := newTeamRig(t)
	r.addEntry(team, acl.Entry{Flags: acl.FileInherit | acl.InheritOnly, Who: acl.User, ID: 3, Rights: acl.Read})
	shown := func(mode uint32) wireACL { return slices.Insert(sharedACL(2, mode), 6, 2, 3, 0) }
	r.wantACL(team, shown(0o770), shown(0o770))
	before := r.ok(procCreate, team, "before", int(vfs.Exclusive), uint64(7)).opaque
	r.ok(procSetattr, before, withMode(0o660), 0)
	r.want(errNotsupp, r.setACL(before, aclAccess, shown(0o660), nil))

	r.want(errNotsupp, r.setACL(team, aclAccess|aclDefault, shown(0o770), sharedACL(2, 0o770)))
	r.want(statusOK, r.setACL(team, aclAccess|aclDefault, shown(0o770), nil))
	r.wantACL(team, sharedACL(2, 0o770), nil)
	after := r.ok(procCreate, team, "after", 0, withMode(0o660)).opaque
	r.uid = 3
	r.want(statusOK, r.read(before))
	r.want(errAccess, r.read(after))
}

// TestRevokeLoneColleague shares a directory through one inheritable entry, which leaves new modes to the umask. The default ACL must
// show it. The modes that Linux derives from that ACL must admit only the colleague, and its removal must end the inheritance.
func TestRevokeLoneColleague(t *testing.T) {
	r := newRig(t)
	r.uid = 1
	dir := r.ok(procMkdir, r.root, "dir", withMode(0o711)).opaque
	const rwx = acl.Read | acl.Write | acl.Append | acl.Execute
	r.addEntry(dir, acl.Entry{Flags: acl.FileInherit | acl.DirectoryInherit, Who: acl.User, ID: 3, Rights: rwx})
	access := wireACL{1, 1, 7, 2, 3, 7, 4, 1, 1, 16, 0, 7, 32, 0, 1}
	r.wantACL(dir, access, wireACL{1, 1, 7, 2, 3, 7, 4, 1, 0, 16, 0, 7, 32, 0, 0})
	exclusive := r.ok(procCreate, dir, "exclusive", int(vfs.Exclusive), uint64(7)).opaque
	r.ok(procSetattr, exclusive, withMode(0o660), 0)
	for _, f := range [][]byte{exclusive, r.ok(procCreate, dir, "plain", 0, withMode(0o660)).opaque} {
		equal(t, "the colleague's bits", acl.Bits(r.inode(f), &cluster.Cred{UID: 3, GID: 3}), 6)
		equal(t, "the group's bits", acl.Bits(r.inode(f), &cluster.Cred{UID: 2, GID: 1}), 0)
	}
	withoutACLs := r.ok(procCreate, dir, "noacl", 0, withMode(0o644)).opaque
	equal(t, "the mode from a mount without ACLs", r.inode(withoutACLs).Mode, 0o644)

	r.want(statusOK, r.setACL(dir, aclAccess|aclDefault, access, nil))
	r.wantACL(dir, access, nil)
	after := r.ok(procCreate, dir, "after", 0, withMode(0o640)).opaque
	r.uid = 3
	r.want(errAccess, r.read(after))
}

// TestRevokeBesideDenial sends the calls of setfacl -b and -k for a directory with a default ACL and a denial. Each must
// take effect or get a status that setfacl reports, and the denial must stay.
func TestRevokeBesideDenial(t *testing.T) {
	shown := slices.Insert(sharedACL(2, 0o770), 6, 2, 3, 0)
	for flags, c := range map[acl.Flags]struct {
		before, after wireACL
		removal       status
	}{
		0:                                      {before: sharedACL(2, 0o770), removal: statusOK},
		acl.FileInherit | acl.DirectoryInherit: {before: shown, after: shown, removal: errInval},
	} {
		r, team := newTeamRig(t)
		r.addEntry(team, acl.Entry{Deny: true, Flags: flags, Who: acl.User, ID: 3, Rights: acl.Read})
		r.wantACL(team, shown, c.before)
		r.want(errInval, r.setACL(team, aclAccess|aclDefault, modeACL(0o750), c.before))
		r.want(c.removal, r.setACL(team, aclAccess|aclDefault, shown, nil))
		r.wantACL(team, shown, c.after)
	}
}

func (r *rig) inode(f []byte) *vfs.Attr {
	a, _ := volume.View{Reader: r.group.Reader()}.Inode(r.file(f).Ino)
	return &a
}

// TestRevokeAfterNFS4 copies a file's POSIX ACL as NFSv4 entries, and adds a colleague to a directory in that way. Both must keep
// the POSIX form. Also in the form that release 0.5 has stored, they must show their users, and removing those must end their access.
func TestRevokeAfterNFS4(t *testing.T) {
	for _, released := range []bool{false, true} {
		r, team := newTeamRig(t)
		setNFS4 := func(f []byte, entries []acl.Entry) {
			set := vfs.SetAttr{Mask: cluster.SetACL, ACL: acl.New(entries...)}
			if released {
				r.group.do(volume.SetAttr{Ino: r.file(f).Ino, Attr: set})
				return
			}
			_, err := r.fs.Setattr(vfs.NewRequest(t.Context(), vfs.Cred{}), r.file(f), set, false)
			r.must(err)
			equal(t, "the POSIX form", acl.IsPOSIX(r.inode(f).ACL), true)
		}
		original, copied := r.ok(procCreate, team, "f", 0, withMode(0o660)).opaque, r.create("copy", 0o600)
		setNFS4(copied, acl.Entries(r.inode(original)))
		r.ok(procSetattr, copied, withMode(0o770), 0)
		equal(t, "the copy's named entry", [3]uint32(r.ok(procGetACL, copied, aclAccess).lists[5:]), [3]uint32{2, 2, 6})

		const all = acl.Read | acl.Write | acl.Append | acl.Execute | acl.DeleteChild
		colleague := acl.Entry{Flags: acl.FileInherit | acl.DirectoryInherit, Who: acl.User, ID: 3, Rights: all}
		setNFS4(team, slices.Insert(acl.Entries(r.inode(team)), 0, colleague))
		both := slices.Insert(sharedACL(2, 0o770), 6, 2, 3, 7)
		r.wantACL(team, both, both)

		r.want(statusOK, r.setACL(copied, aclAccess, modeACL(0o750), nil))
		r.want(statusOK, r.setACL(team, aclAccess|aclDefault, sharedACL(3, 0o770), sharedACL(3, 0o770)))
		r.uid = 2
		r.want(errAccess, r.read(copied))
		r.want(errAccess, r.message(procLookup, team, "f"))
		r.uid = 3
		r.ok(procLookup, team, "f")
	}
}

// TestSetACLIsExecutedOnce retransmits a SETACL after a failover and a later change, which it must not undo.
func TestSetACLIsExecutedOnce(t *testing.T) {
	r, team := newTeamRig(t)
	first := r.setACL(team, aclAccess, sharedACL(3, 0o770), nil)
	r.want(statusOK, first)
	r.want(statusOK, r.setACL(team, aclAccess, modeACL(0o700), nil))
	r.failOver()
	r.want(statusOK, first)
	r.wantACL(team, modeACL(0o700), sharedACL(2, 0o770))
}

// TestSetACLAndSetGID has an owner outside a directory's group set ACLs. As on Linux, only
// a change of the access ACL clears the set-group-id bit.
func TestSetACLAndSetGID(t *testing.T) {
	r, team := newTeamRig(t)
	r.group.do(volume.SetAttr{Ino: r.file(team).Ino, Attr: vfs.SetAttr{Mask: cluster.SetGID | cluster.SetMode, GID: 9, Mode: 0o2770}})
	set := func(access wireACL) uint32 {
		return r.want(statusOK, r.setACL(team, aclAccess|aclDefault, access, modeACL(0o700))).attrs[0].mode
	}
	equal(t, "the mode after a new default ACL", set(sharedACL(2, 0o770)), 0o2770)
	equal(t, "the mode after a new access ACL", set(sharedACL(3, 0o770)), 0o770)
}
