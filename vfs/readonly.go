package vfs

import "github.com/hawserfs/hawser/cluster/fsm/volume"

// ImmutableFS is the part of FS for files that nobody can change, whatever their permissions.
type ImmutableFS interface {
	// Immutable reports whether changes to the file with attributes a, as just returned for
	// f, fail with EROFS. FS.Access ignores this, so that they do not fail with EACCES instead.
	// The file's ctime and change attribute change whenever the result does, because clients
	// cache their access rights until then.
	Immutable(f File, a *Attr) bool
}

// Immutable implements ImmutableFS.
func (s *System) Immutable(f File, a *Attr) bool {
	m := (*s.mounts.Load())[f.Volume]
	if f.IsControlDir() {
		return false
	}
	return !f.Live() || m != nil && (m.sealed.underSeal(a) || m.mirror.mirrored())
}

// showImmutable makes the attributes of a live file, as show has prepared them, differ between
// the times when it is immutable and those when it is not. Unsealing and promotion change no
// inode, so this is the only way in which clients can notice them. NFSv3 clients compare the
// ctime. NFSv4 clients compare the change attribute, which must not decrease.
//
// A seal changes no content, and yet this makes clients drop their cached data once. That cannot be avoided,
// because Linux validates its cached access rights by the same values as its data. With the old rights, an
// NFSv3 client would let a program open a sealed file and write to it, and report the refusal only at close.
// After an unseal, a client would continue to refuse writes without asking.
func (in *inodeReader) showImmutable(a *Attr) {
	sealed, mirrored := in.sealed.underSeal(a), in.mirror.mirrored()
	if sealed || mirrored {
		a.Ctime++
	}
	switch stored := (Attr{Change: a.Change >> changeShift, Seal: a.Seal}); {
	case mirrored:
		a.Change--
	case sealed:
		a.Change = max(a.Change, volume.UnsealedChange(&stored)-1)
	default:
		a.Change = max(a.Change, volume.UnsealedChange(&stored))
	}
}
