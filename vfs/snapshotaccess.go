package vfs

import (
	"cmp"
	"fmt"
	"hash/crc32"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/acl"
)

// SetExport names the exported subdirectory through which r reaches its files, or with the
// zero File none. The permissions of the directories above it do not restrict r.
func (r *Request) SetExport(dir File) { r.export = dir }

// checkPast returns EACCES if f, which has attributes a, is in a snapshot, and more than those
// attributes keeps r's user from having the rights want there; see presentLimit.
func (ns *namespace) checkPast(r *Request, f File, a *Attr, want uint32) error {
	present, err := ns.presentLimit(r, f, a)
	if present != nil && !volume.Allowed(present, &r.cred, want) {
		return cluster.EACCES
	}
	return err
}

// presentLimit returns the live attributes of f if f is in a snapshot and still exists, and otherwise nil.
// r's user has only the rights that both those and f's own attributes a grant.
//
// It fails with EACCES in an internal snapshot, for a directory that the user could not reach then
// or cannot reach now, and for another user's file that isClosed. The checks apply to
// each use of f and not to its lookup, because the users of a client share its cached names.
func (ns *namespace) presentLimit(r *Request, f File, a *Attr) (*Attr, error) {
	if f.Live() || f.synthetic() || r.cred.Root() {
		return nil, nil
	}
	if err := ns.replica.strictFor(r, volume.RightsScope); err != nil {
		return nil, err
	}
	t, err := ns.replica.snapshotTree(r, f.Snapshot)
	switch {
	case err != nil:
	case t.Info.Internal():
		err = cluster.EACCES
	case a.Type == cluster.TypeDirectory:
		err = cmp.Or(ns.checkPastPath(r, &t, a), ns.checkPresentPath(r, &t, a))
	case a.UID != r.cred.UID:
		err = ns.checkNotClosed(r, &t, f)
	}
	if present, exists := ns.replica.peek(ns.file(a)); exists && err == nil {
		return new(present), nil
	}
	return nil, err
}

// isClosed reports whether only the owner and root may use an old version of a file. old is the result of
// snapshotTree.attr, and live is zero if the file is gone.
//
// Users take a file away from others in many ways, and a copy with a removal leaves no record of where the
// contents have gone. But each way advances the file's change attribute, as do writes, links and renames.
func isClosed(old, live *Attr) bool {
	return old.Class.OldVersions != cluster.SharedVersions && live.Change != old.Change
}

// checkNotClosed returns EACCES if the file f of t isClosed.
func (ns *namespace) checkNotClosed(r *Request, t *snapshotTree, f File) error {
	if err := ns.replica.strictFor(r, f.Ino); err != nil {
		return err
	}
	old, err := t.attr(f)
	if live, _ := ns.View.Inode(f.Ino); err == nil && isClosed(&old, &live) {
		return cluster.EACCES
	}
	return err
}

// showPast is show for a file that is not live.
//
// A client keeps the answers of ACCESS, and the handles of a directory's entries, until the change attribute moves,
// or in NFSv3 the ctime. Both therefore get an offset that follows what the live tree contributes to those answers.
// The live file's own times would also move with each write.
func (e *env) showPast(a Attr) Attr {
	var limits []byte
	live, exists := e.View.Inode(a.Ino)
	live.Class = a.Class // a already has the present setting
	if exists && volume.PermissionsOf(&live) != volume.PermissionsOf(&a) {
		limits = fmt.Append(limits, volume.PermissionsOf(&live))
	}
	if a.Class.OldVersions == cluster.SharedVersions {
		limits = append(limits, "shared"...)
	} else if a.Type != cluster.TypeDirectory && isClosed(&a, &live) {
		limits = append(limits, "closed"...)
	}
	a.Change, a.Kept = a.Change<<changeShift, cluster.Kept{}
	if limits != nil {
		offset := 1 + crc32.ChecksumIEEE(limits)%(1<<changeShift-1)
		a.Change += uint64(offset)
		a.Ctime += cluster.Time(offset)
	}
	if a.ACL != "" {
		a.Mode = acl.VisibleMode(&a)
	}
	return a
}

// checkPresentPath returns EACCES if r's user cannot reach the place where a directory of t is now.
// A directory that is deleted or in the trash counts as being where t has it.
func (ns *namespace) checkPresentPath(r *Request, t *snapshotTree, a *Attr) error {
	inPast := true // dir is from t
	for dir := *a; ; {
		present, exists := ns.replica.peek(ns.file(&dir))
		if exists && dir.Ino != a.Ino && !volume.Allowed(&present, &r.cred, volume.MayExec) {
			return cluster.EACCES
		}
		if dir.Ino == cluster.RootIno || ns.file(&dir) == r.export {
			return nil
		}
		var ok bool
		if inPast = inPast && (!exists || ns.View.Removed(&present)); inPast {
			dir, ok = t.Inode(dir.Parent)
		} else {
			dir, ok = ns.View.Inode(present.Parent)
		}
		if !ok {
			return cmp.Or[error](t.Err(), cluster.EAGAIN) // a directory was removed meanwhile
		}
	}
}

// checkPastPath returns EACCES if r's user could not reach a directory of t when t was taken.
// A SnapshotDir leads there through today's path, which can be more open.
func (ns *namespace) checkPastPath(r *Request, t *snapshotTree, a *Attr) error {
	var exempt map[Ino]bool
	for dir := *a; dir.Ino != cluster.RootIno; {
		if ns.file(&dir) == r.export {
			exempt = ns.liveAncestors(dir.Ino)
		}
		var ok bool
		if dir, ok = t.Inode(dir.Parent); !ok || t.Err() != nil {
			return cluster.ESTALE
		}
		if !exempt[dir.Ino] && !volume.Allowed(&dir, &r.cred, volume.MayExec) {
			return cmp.Or[error](t.Err(), cluster.EACCES)
		}
	}
	return nil
}

// liveAncestors returns a directory and those that are above it now. An export overrides only
// these, so exporting a directory that has left a private one does not publish its past.
func (ns *namespace) liveAncestors(dir Ino) map[Ino]bool {
	set := map[Ino]bool{}
	for a, ok := ns.View.Inode(dir); ok && !set[a.Ino]; a, ok = ns.View.Inode(a.Parent) {
		set[a.Ino] = true
	}
	return set
}
