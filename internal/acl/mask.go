package acl

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// The group bits of a mode have two meanings. The stored bits are the rights of GROUP@
// (RFC 8881 §6.3.2). The bits that clients read and write are a mask, as with POSIX ACLs: they
// also cover named users and groups. Programs that copy a mode, or change one of its bits,
// therefore do not remove the rights of named entries. With the POSIX form, the stored bits are that mask.

const groupBits = 0o070

// namedBits returns the group bits that an object's named entries need. It does not allocate.
func namedBits(l cluster.ACL) (bits uint32) {
	current, _ := split(l)
	for i := range current.len() {
		e := current.at(i)
		for bit, rights := range governed {
			if e.named() && e.effective() && !e.Deny && e.Rights&rights != 0 {
				bits |= 1 << (OwningGroup.shift() + bit)
			}
		}
	}
	return bits
}

// VisibleMode returns the mode that clients see.
func VisibleMode(a *cluster.Attr) uint32 {
	mode := a.Mode | namedBits(a.ACL)
	if a.Type != cluster.TypeDirectory && (mode&^a.Mode)&0o010 != 0 {
		// The rules that protect set-group-id programs look at the stored mode, so a named
		// entry must not turn a file into one.
		mode &^= cluster.ModeSetGID
	}
	return mode
}

// ExceedsMode reports whether an entry of an object's NFSv4 ACL allows a right for which its class lacks
// the bit in the stored mode. Named users and groups belong to the class of the group.
func ExceedsMode(a *cluster.Attr) bool {
	current, _ := split(a.ACL)
	return slices.ContainsFunc(current.entries(), func(e Entry) bool {
		class := e.Who
		if e.named() {
			class = OwningGroup
		}
		return class != Owner && e.effective() && !e.Deny && e.Rights&^rightsOf(governed, a.Mode, class) != 0
	})
}

// Chmod sets an object's visible mode. Unchanged permission bits leave the ACL as it is.
// Otherwise the group bits limit GROUP@ and the named entries, and GROUP@ gains a bit only if
// no named entry accounts for it, or if other users have it too.
func Chmod(a *cluster.Attr, mode uint32) {
	if a.ACL == "" {
		a.Mode = mode
		return
	}
	if IsPOSIX(a.ACL) {
		chmodPOSIX(a, mode)
		return
	}
	group := a.Mode & mode & groupBits
	if a.Type != cluster.TypeDirectory && mode&cluster.ModeSetGID != 0 {
		group |= mode & 0o010 // see VisibleMode
	}
	unchanged := (VisibleMode(a)^mode)&0o777 == 0 && group&^a.Mode == 0
	if a.Mode = mode&^0o777 | a.Mode&0o777; unchanged {
		return
	}
	original := unrestricted(a.ACL)
	notDenied := bitsOf(^verdictFor(original, OwningGroup).denied)
	group |= mode & ((mode & notDenied) << OwningGroup.shift()) & groupBits
	apply := func() { store(a, restrict(original, mode&^groupBits|group, mode), original) }
	apply()
	if missing := mode &^ VisibleMode(a) & groupBits; missing != 0 {
		group |= missing
		apply()
	}
}
