package acl

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// This file shows NFSv4 ACLs to the tools for POSIX ACLs. No state machine depends on its results.
//
// Hiding an ACL from those tools is unsafe: setfacl finds no entry to remove and reports success, and a copy gives
// the mode's group bits, which are a mask, to the owning group.

// A View is an object's ACL in the terms of POSIX. Where POSIX cannot express an NFSv4 ACL, the view allows less.
type View struct {
	// POSIX is canonical, except that a list can exceed MaxEntries. The access ACL is never empty.
	POSIX
	// Protected forbids replacing the object's ACL with POSIX ACLs, because it has an explicit denial,
	// or inheritable entries that the view omits. Programs such as cp -p replace ACLs unasked.
	Protected bool
	// Approximate means that new objects can inherit more than the default ACL shows; see leastDefaults.
	Approximate bool
	// Strict means that the entries leave a part of a new object's mode to the umask, which Linux ignores below a default
	// ACL. The approximate default ACL then assumes the umask 077; see AssumeUmask.
	Strict bool
}

// AssumeUmask corrects the attributes that an NFSv3 client requests for a new object in a directory with the view v. Below
// a strict default ACL, their group bits are a mask for the inherited entries, and must give the owning group nothing.
func (v View) AssumeUmask(set *cluster.SetAttr, t cluster.FileType) {
	if !v.Strict {
		return
	}
	shown := POSIXMode(v.Default)
	if set.Mode&0o077&^shown != 0 {
		return // the client has not used the default ACL, and has applied its umask
	}
	set.Mode, set.Umasked = set.Mode&^0o077, set.Mode&0o077
	if mask := shown & groupBits; t == cluster.TypeDirectory && mask != 0 && set.Umasked&groupBits == mask {
		set.Umasked |= groupBits // the mask suits files, and directories can inherit more
	}
}

// ViewOf returns the view of an object, which may have the stored or the visible mode.
func ViewOf(a *cluster.Attr) View {
	var v View
	if IsPOSIX(a.ACL) {
		v.POSIX = decodePOSIX(a.ACL)
	} else if a.ACL != "" {
		return viewOfNFS4(a)
	}
	v.Access = withMode(v.Access, a.Mode)
	return v
}

func viewOfNFS4(a *cluster.Attr) View {
	original := unrestricted(a.ACL)
	own := ownEntries(original)
	defaults, shown := defaultsOf(original)
	listed, strict := own, false
	if !shown {
		listed = original // an attempt to remove any named user or group must reach the server, and fail
		defaults, strict = leastDefaults(a, original)
	}
	mode := VisibleMode(a)
	mask := mode >> OwningGroup.shift() & 7
	access := guaranteed(a.Type, ownEntries(Entries(a)), listed)
	for i, unmasked := range guaranteed(a.Type, own, listed) {
		e := &access[i]
		if mask == 0 && e.Tag&namedTags != 0 {
			mode &^= 7 &^ e.Bits // named users and groups then count as others; see evaluatePOSIX
		}
		e.Bits = e.Bits&mask | unmasked.Bits&^mask
	}
	return View{
		Access: withMode(access, mode), Default: defaults,
		Protected:   !shown || hasExplicitDenial(own),
		Approximate: !shown && len(defaults) > 0,
		Strict:      strict,
	}
}

// ownEntries returns the entries that apply to the object itself.
func ownEntries(entries []Entry) []Entry {
	return slices.DeleteFunc(slices.Clone(entries), func(e Entry) bool { return !e.effective() })
}

// defaultsOf returns the default ACL that stands for a directory's inheritable entries, if there is one. Linux sets each
// new object's mode and ACL from it. It must therefore suit files and directories at any depth, and leave nothing to the umask.
func defaultsOf(entries []Entry) (_ []POSIXEntry, ok bool) {
	passed := inherited(entries, true)
	partial := slices.ContainsFunc(entries, func(e Entry) bool { return e.Flags != 0 && e.Flags&^InheritOnly != inheritable })
	if partial || len(passed) == 0 {
		return nil, !partial
	}
	list := guaranteed(cluster.TypeDirectory, passed, passed)
	suitsFiles := slices.Equal(list, guaranteed(cluster.TypeRegular, passed, passed))
	if !allowsOwner(passed) || !suitsFiles || hasExplicitDenial(passed) || len(list) > MaxEntries {
		return nil, false
	}
	return list, true
}

func allowsOwner(entries []Entry) bool {
	return slices.ContainsFunc(entries, func(e Entry) bool { return e.Who == Owner && !e.Deny })
}

// leastDefaults returns a default ACL for inheritable entries that have no exact one, because setfacl sends nothing unless it
// sees what it is to remove. Each user and group has the rights that it inherits in all files and directories at any depth.
//
// Linux limits a new object's mode by a default ACL instead of the umask, so the owner's entry and the mask have every bit
// that a new object can need. If the entries leave that mode to the umask, which NFSv3 does not send, or if the rights of
// others vary, the result is strict: it has the mode that exposes nothing. Entries that share nothing are not worth that
// loss of the umask, and their result is nil.
func leastDefaults(a *cluster.Attr, entries []Entry) (_ []POSIXEntry, strict bool) {
	file, dir := inherited(entries, false), inherited(entries, true)
	listed := slices.Concat(file, dir)
	least := guaranteed(cluster.TypeRegular, file, listed)
	for _, list := range [][]POSIXEntry{
		guaranteed(cluster.TypeDirectory, ownEntries(dir), listed),
		guaranteed(cluster.TypeRegular, inherited(dir, false), listed),
		guaranteed(cluster.TypeDirectory, ownEntries(inherited(dir, true)), listed),
	} {
		for i := range least {
			least[i].Bits &= list[i].Bits
		}
	}
	mode := modeOf(file) | modeOf(dir) | namedBits(New(listed...))
	others := POSIXMode(least) & 7
	if !Extended(least) {
		least = slices.Insert(least, minimalLen-1, POSIXEntry{Tag: POSIXMask})
	}
	setsMode := allowsOwner(file) && allowsOwner(ownEntries(dir)) && mode&7 == others
	strict = !setsMode || ignoresNamed(withMode(least, mode))
	if strict {
		mode = strictMode(a, others)
	}
	least = withMode(least, mode)
	if len(least) > MaxEntries || strict && !slices.ContainsFunc(listed, Entry.shares) {
		return nil, false
	}
	return least, strict
}

// shares reports whether an entry gives a right to somebody other than the owner.
func (e Entry) shares() bool { return !e.Deny && e.Who != Owner && e.Rights&^publicRights != 0 }

// strictMode returns the mode of a directory's strict default ACL. Its mask has only the bits that a new file inherits, because
// an exclusive create sets its mode with a Chmod, which would give any other bit to the owning group.
func strictMode(dir *cluster.Attr, others uint32) uint32 {
	file := cluster.Attr{Type: cluster.TypeRegular, Mode: 0o700}
	Inherit(&file, dir, &cluster.SetAttr{Mask: cluster.SetMode, Mode: file.Mode, Umasked: 0o077}, false)
	mask := VisibleMode(&file) & groupBits
	if mask == 0 {
		others = 0 // see ignoresNamed
	}
	return 0o700 | mask | others
}

// WithoutInheritance returns a directory's NFSv4 ACL without what new objects inherit. It fails if they would lose an explicit denial.
func WithoutInheritance(a *cluster.Attr) (_ cluster.ACL, ok bool) {
	entries := Entries(a)
	if hasExplicitDenial(inherited(entries, false)) || hasExplicitDenial(inherited(entries, true)) {
		return "", false
	}
	own := ownEntries(entries)
	for i := range own {
		own[i].Flags = 0
	}
	return New(own...), true
}

// hasExplicitDenial reports whether entries deny removal, or begin a named principal's entries with a
// denial. The denials of translatePOSIX do neither.
func hasExplicitDenial(entries []Entry) bool {
	seen := map[principal]bool{}
	for _, e := range entries {
		removal := e.Rights&Delete != 0 || e.Rights&(DeleteChild|Write) == DeleteChild
		first := e.named() && !seen[e.principal()]
		if e.Deny && (removal || first) {
			return true
		}
		seen[e.principal()] = true
	}
	return false
}

var posixTags = [...]POSIXTag{Owner: POSIXOwner, OwningGroup: POSIXOwningGroup, Everyone: POSIXOthers, User: POSIXUser, Group: POSIXGroup}

// guaranteed returns a sorted POSIX list for the three classes and the principals of listed. Each user and group has
// the bits that entries allow to it regardless of further memberships. The mask limits nothing.
func guaranteed(t cluster.FileType, entries, listed []Entry) (list []POSIXEntry) {
	entries = withoutOverruled(entries)
	var mask uint32
	for _, p := range principalsOf(listed) {
		masked := p.who != Owner && p.who != Everyone
		var v verdict
		for _, e := range entries {
			deniesGroup := e.Deny && (e.Who == OwningGroup || e.Who == Group)
			if e.principal() == p || e.Who == Everyone || masked && deniesGroup {
				v.add(e)
			}
		}
		if t != cluster.TypeDirectory {
			v.allowed |= Append // as in Bits
		}
		bits := bitsOf(v.allowed)
		list = append(list, POSIXEntry{Tag: posixTags[p.who], ID: p.id, Bits: bits})
		if masked {
			mask |= bits
		}
	}
	if Extended(list) {
		list = append(list, POSIXEntry{Tag: POSIXMask, Bits: mask})
	}
	slices.SortFunc(list, comparePOSIX)
	return list
}

// withoutOverruled removes from each entry the rights that an earlier entry of the same principal has decided.
func withoutOverruled(entries []Entry) (result []Entry) {
	decided := map[principal]Rights{}
	for _, e := range entries {
		e.Rights &^= decided[e.principal()]
		decided[e.principal()] |= e.Rights
		result = append(result, e)
	}
	return result
}

// AsChmod returns the mode whose Chmod gives an object a view with a canonical access ACL. It does so only for an
// NFSv4 ACL that says more than its view. cp -p and sed -i set a mode by writing an ACL, which should not discard the rest.
func AsChmod(a *cluster.Attr, access []POSIXEntry) (mode uint32, ok bool) {
	if _, exact := ToPOSIX(a); exact || len(access) == 0 {
		return 0, false
	}
	special := a.Mode &^ 0o777
	mode = special | POSIXMode(access)
	changed := *a
	changed.Mode = special | modeOf(Entries(a))
	Chmod(&changed, mode)
	return mode, slices.Equal(ViewOf(&changed).Access, access)
}
