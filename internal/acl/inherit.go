package acl

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// Inherit gives a new object the inheritable entries of dir, unless set has an ACL
// (RFC 8881 §6.4.3). Its ACL has the form of dir's. a.Mode must be the mode that it would get without them.
//
// The requested mode, before the umask, limits the entries. An exclusive create without
// a mode is limited by a.Mode until the client sets one.
func Inherit(a, dir *cluster.Attr, set *cluster.SetAttr, exclusive bool) {
	if dir.ACL == "" || set.Mask&cluster.SetACL != 0 || a.Type == cluster.TypeSymlink {
		return
	}
	limit := a.Mode | set.Umasked
	if set.Mask&cluster.SetMode == 0 && !exclusive {
		limit = 0o777
	}
	if IsPOSIX(dir.ACL) {
		inheritPOSIX(a, dir, limit)
		return
	}
	entries := inherited(unrestricted(dir.ACL), a.Type == cluster.TypeDirectory)
	if len(entries) == 0 {
		return
	}
	allows := func(classes ...Who) bool {
		return slices.ContainsFunc(entries, func(e Entry) bool {
			return e.effective() && !e.Deny && slices.Contains(classes, e.Who)
		})
	}
	// Entries that only add a colleague must not lock out the creator and everyone else.
	mode := modeOf(entries) & limit
	for class := range Everyone + 1 {
		if class == Owner && !allows(Owner) || !allows(Owner, OwningGroup, Everyone) {
			mode |= a.Mode & (bitsOf(^verdictFor(entries, class, Everyone).denied) << class.shift())
		}
	}
	store(a, restrict(entries, mode, limit), entries)
}

// Withheld returns the permission bits that the ACL of dir denies to new files, whatever mode they request.
func Withheld(dir *cluster.Attr) uint16 {
	file := cluster.Attr{Type: cluster.TypeRegular, Mode: 0o777}
	Inherit(&file, dir, &cluster.SetAttr{Mask: cluster.SetMode, Mode: file.Mode}, false)
	return uint16(0o777 &^ VisibleMode(&file))
}

// inherited returns the entries that a new file or directory takes from its parent's.
func inherited(parent []Entry, isDir bool) (entries []Entry) {
	flag := FileInherit
	if isDir {
		flag = DirectoryInherit
	}
	for _, e := range parent {
		applies := e.Flags&flag != 0
		propagates := isDir && e.Flags&inheritable != 0 && e.Flags&NoPropagate == 0
		switch {
		case applies && propagates:
			e.Flags &^= InheritOnly
		case applies:
			e.Flags = 0
		case propagates:
			e.Flags |= InheritOnly
		default:
			continue
		}
		entries = append(entries, e)
	}
	return entries
}
