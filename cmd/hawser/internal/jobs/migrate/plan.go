package migrate

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/dchest/siphash"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/internal/acl"
)

// clockTick is the coarsest resolution of a source's times. A file that changes twice within
// one tick keeps its times.
const clockTick = 2 * time.Second

// An action is what a name needs to be up to date.
type action uint8

const (
	keep    action = iota
	inspect        // its data is current, but its attributes may not be
	link           // another name of its file has been copied
	create
)

// A plan says what to do with a name.
type plan struct {
	action action
	old    volume.MigratedInode // that has the name now
	linked cluster.Ino          // the copy that the file's other names have, if it is usable
	// inDoubt says that only a comparison can tell whether old still has the file's data.
	inDoubt bool
}

// plan compares a file of the source with the entry that has its name in dir.
func (w *worker) plan(dir cluster.Ino, f *Part) (p plan, _ error) {
	v := w.Volume.View()
	p.old = lookup(v, dir, string(f.Name))
	untouched := p.old.Intact
	switch {
	case p.old.Type == cluster.TypeDirectory:
		return p, &Finding{Conflict, "a directory has its name: use --delete to replace that"}
	case p.old.Ino == 0, w.hasCopied(&p.old):
	case w.Overwrite, p.old.Intact && f.isCopiedTo(&p.old): // another migration's copy of this version is taken over
		p.old.Intact = false // so that it gets a new mark
	default:
		return p, errClientsFile
	}
	if f.shared() {
		n := v.Migrated(v.LinkedCopy(w.Job.ID, f.ID))
		if f.isCopiedTo(&n) && n.Intact && n.Nlink > 0 && w.hasOwnerOf(&n.Attr, &f.Entry) {
			p.linked = n.Ino
		}
	}
	switch {
	case p.linked != 0 && p.linked != p.old.Ino:
		p.action = link
	case p.linked != 0:
		p.action = keep
	case !f.isCopiedTo(&p.old) || p.old.Source.State != volume.SettledCopy:
		p.action = create
	case w.Verify || p.old.Source.Stamp != w.stamp(&f.Entry) || !p.old.Intact:
		p.action = inspect
		// A program can restore a file's size and modification time, but not its change time.
		sameStamp := (p.old.Source.Stamp^w.stamp(&f.Entry))&^(tagMask|lossyStamp) == 0
		p.inDoubt = !sameStamp || !untouched
	case wasReadSince(v, &f.Entry, &p.old):
		p.action = inspect
	}
	return p, nil
}

// lookup returns the inode of an entry, or one with Ino 0.
func lookup(v volume.View, dir cluster.Ino, name string) volume.MigratedInode {
	e, ok := v.Lookup(dir, name)
	if !ok {
		return volume.MigratedInode{}
	}
	return v.Migrated(e.Ino)
}

// shared reports whether the file's names are to be hard links of one copy.
func (f *Part) shared() bool { return f.Nlink > 1 && !f.Separate }

// isCopiedTo reports whether n has the data of this version of the file, as far as its size and time can tell.
func (f *Part) isCopiedTo(n *volume.MigratedInode) bool {
	return n.Source.State > volume.PartialCopy && n.Ino != f.Differs && n.Source.ID == f.ID && n.Type == f.Type && n.Mtime == f.Mtime &&
		(n.Size == f.Size || f.Type != cluster.TypeRegular) && (n.Major == f.Major && n.Minor == f.Minor || !isDevice(f.Type))
}

func isDevice(t cluster.FileType) bool { return t == cluster.TypeBlock || t == cluster.TypeChar }

// lossyStamp is flipped in the stamp of a copy that lacks some attribute. It lies outside tagMask.
const lossyStamp = 1 << 63

// stamp returns the volume.SourceMark.Stamp of a file, which is never 0. It depends on how the source
// is read, because another version of NFS can show other ACLs and extended attributes, and on the maps of ids.
func (s *Spec) stamp(e *source.Entry) uint64 {
	var reading uint64
	if s.TrustModes {
		reading = 1
	}
	if e.Mode&cluster.ModeSetGID != 0 {
		reading |= 2 // earlier releases have dropped the bit of some copies without a report
	}
	return s.tagged(siphash.Hash(stampOf(e), reading^s.idDigest(), []byte(s.Version)) | 1)
}

// stampOf returns a digest of a file's attributes. Stamps are stored, so a change of this function
// makes the next pass compare every file.
func stampOf(e *source.Entry) uint64 {
	var b []byte
	for _, n := range [...]uint64{uint64(e.Ctime), uint64(e.Mtime), e.Size, uint64(e.Mode), uint64(e.UID), uint64(e.GID)} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return siphash.Hash(0, 0, b) | 1
}

func isRecent(t cluster.Time) bool { return time.Since(time.Unix(0, int64(t))).Abs() < clockTick }

// markOf returns the mark for the copy of a file that is about to be read.
func (s *Spec) markOf(e *source.Entry) volume.SourceMark {
	m := volume.SourceMark{ID: e.ID, Stamp: s.stamp(e), State: volume.SettledCopy}
	if isRecent(e.Mtime) {
		m.State = volume.RecentCopy
	}
	if isRecent(e.Ctime) {
		m.Stamp = s.tagged(0)
	}
	return m
}

// stepWith returns a step that sets a file's details.
func (s *Spec) stepWith(action volume.MigrationAction, d *source.Details, mark volume.SourceMark) volume.MigrationStep {
	step := volume.MigrationStep{Action: action, Attr: d.Attr, Target: d.Target, Xattrs: d.Xattrs, Source: mark}
	step.Attr.Gen = rand.Uint32() | 1
	if len(d.Lost) > 0 {
		step.Source.Stamp ^= lossyStamp // every pass then inspects the file, and reports its losses
	}
	return step
}

// samePermissions compares a copy with its original. The translation of a POSIX ACL that a pass has stored
// before an upgrade counts as the same, so that the next pass does not close every such directory while it works there.
func samePermissions(have, want *cluster.Attr) bool {
	same := have.Mode == want.Mode && have.ACL == want.ACL
	return have.UID == want.UID && have.GID == want.GID && (same || acl.IsTranslation(have, want))
}

// isNarrowing reports whether the wanted permissions certainly let no further user read a directory.
func isNarrowing(have, want *cluster.Attr) bool {
	const readByOthers = 0o055
	return have.UID == want.UID && have.GID == want.GID && have.ACL == want.ACL && want.Mode&^have.Mode&readByOthers == 0
}

// hasDetails reports whether n needs no update. It ignores the access time, which reading changes.
func hasDetails(v volume.View, n *volume.MigratedInode, d *source.Details) bool {
	if !samePermissions(&n.Attr, &d.Attr) || n.Mtime != d.Attr.Mtime {
		return false
	}
	names, err := v.Xattrs(n.Ino)
	return err == nil && slices.EqualFunc(names, d.Xattrs, func(name string, x volume.Xattr) bool {
		value, err := v.Xattr(n.Ino, name)
		return err == nil && name == x.Name && string(value) == x.Value
	})
}
