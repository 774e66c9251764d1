package acl

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// An object has either an NFSv4 ACL or POSIX ACLs, because neither kind can express the other. The POSIX
// form follows Linux.

// A POSIXEntry is an entry of a POSIX.1e ACL.
type POSIXEntry struct {
	Tag  POSIXTag
	ID   uint32 // of a POSIXUser or POSIXGroup
	Bits uint32 // rwx
}

// A POSIXTag has the values that Linux and the NFSACL protocol use.
type POSIXTag uint16

// The tags, in the order of an ACL's entries.
const (
	POSIXOwner POSIXTag = 1 << iota
	POSIXUser
	POSIXOwningGroup
	POSIXGroup
	POSIXMask
	POSIXOthers

	namedTags = POSIXUser | POSIXGroup
)

// A POSIX holds the access ACL and the default ACL of an object. An empty list is an absent ACL.
type POSIX struct{ Access, Default []POSIXEntry }

// Equal reports whether p and q have the same entries in the same order.
func (p POSIX) Equal(q POSIX) bool {
	return slices.Equal(p.Access, q.Access) && slices.Equal(p.Default, q.Default)
}

// minimalLen is the length of an ACL that only restates a mode.
const minimalLen = 3

// Extended reports whether a canonical list says more than a mode can.
func Extended(list []POSIXEntry) bool { return len(list) > minimalLen }

var errMalformed = errors.New("the ACL is malformed")

// ErrTooLong is the error for a POSIX ACL with more than MaxEntries entries.
var ErrTooLong = fmt.Errorf("the ACL has more than %d entries", MaxEntries)

func comparePOSIX(a, b POSIXEntry) int {
	return cmp.Or(cmp.Compare(a.Tag, b.Tag), cmp.Compare(a.ID, b.ID))
}

// Canonical returns p in the form that is stored and compared. The lists are sorted, only named entries
// have ids, and a mask that says nothing is dropped.
func (p POSIX) Canonical() (POSIX, error) {
	access, accessErr := canonical(p.Access)
	defaults, defaultErr := canonical(p.Default)
	return POSIX{access, defaults}, cmp.Or(accessErr, defaultErr)
}

func canonical(list []POSIXEntry) ([]POSIXEntry, error) {
	if len(list) == 0 {
		return nil, nil
	}
	if len(list) > MaxEntries {
		return nil, ErrTooLong
	}
	list = slices.Clone(list)
	for i := range list {
		if list[i].Tag&namedTags == 0 {
			list[i].ID = 0
		}
	}
	slices.SortFunc(list, comparePOSIX)
	var tags POSIXTag
	for i, e := range list {
		knownTag := e.Tag != 0 && e.Tag <= POSIXOthers && e.Tag&(e.Tag-1) == 0
		repeated := i > 0 && comparePOSIX(list[i-1], e) == 0
		if !knownTag || repeated || e.Bits > 7 {
			return nil, errMalformed
		}
		tags |= e.Tag
	}
	required := POSIXOwner | POSIXOwningGroup | POSIXOthers
	if tags&namedTags != 0 {
		required |= POSIXMask
	}
	if tags&required != required {
		return nil, errMalformed
	}
	return withoutIdleMask(list), nil
}

// withoutIdleMask drops a mask that equals the group's entry from a list without named entries.
// NFSACL sends every minimal ACL with such a mask, so no client could see or keep it.
func withoutIdleMask(list []POSIXEntry) []POSIXEntry {
	if len(list) == minimalLen+1 && list[1].Bits == list[2].Bits {
		return []POSIXEntry{list[0], list[1], list[3]}
	}
	return list
}

// modeEntries returns the positions, by class, of the entries of a canonical list that a mode shows.
// The entry before the last is the mask, or the group's entry if there is no mask.
func modeEntries(list []POSIXEntry) [Everyone + 1]int {
	return [...]int{Owner: 0, OwningGroup: len(list) - 2, Everyone: len(list) - 1}
}

// POSIXMode returns the permission bits of a canonical list that is not empty.
func POSIXMode(list []POSIXEntry) (mode uint32) {
	for class, i := range modeEntries(list) {
		mode |= list[i].Bits << Who(class).shift()
	}
	return mode
}

// withMode returns a canonical list as chmod leaves it. An empty list yields the minimal ACL of the mode.
func withMode(list []POSIXEntry, mode uint32) []POSIXEntry {
	list = slices.Clone(list)
	if len(list) < minimalLen {
		list = []POSIXEntry{{Tag: POSIXOwner}, {Tag: POSIXOwningGroup}, {Tag: POSIXOthers}}
	}
	for class, i := range modeEntries(list) {
		list[i].Bits = mode >> Who(class).shift() & 7
	}
	return withoutIdleMask(list)
}

// Inherited returns the access ACL of an object that is created with a mode in a directory with the ACLs p.
// p must be canonical, and have a default ACL.
func (p POSIX) Inherited(mode uint32) []POSIXEntry {
	return withMode(p.Default, POSIXMode(p.Default)&mode)
}

// The POSIX form of a cluster.ACL is a 16-bit count of the access entries with posixFlag, those entries, and the
// default entries. An entry is Tag and Bits in one byte each, and ID. Numbers are big-endian.
//
// An object's ACL omits an access ACL that is not Extended. In a SetAttr, a minimal access ACL
// sets the mode, and an empty one leaves it.
const (
	posixFlag      = 0x8000
	posixEntrySize = 6
)

// IsPOSIX reports whether l has the POSIX form.
func IsPOSIX(l cluster.ACL) bool { return len(l) >= headerSize && l[0]&(posixFlag>>8) != 0 }

// Encode returns p, which must be canonical, as the ACL of a SetAttr.
func (p POSIX) Encode() cluster.ACL {
	b := make([]byte, 0, headerSize+(len(p.Access)+len(p.Default))*posixEntrySize)
	b = binary.BigEndian.AppendUint16(b, posixFlag|uint16(len(p.Access)))
	for _, e := range slices.Concat(p.Access, p.Default) {
		b = binary.BigEndian.AppendUint32(append(b, byte(e.Tag), byte(e.Bits)), e.ID)
	}
	return cluster.ACL(b)
}

// A posixList is a sequence of encoded POSIX entries.
type posixList string

// splitPOSIX returns the two lists of an ACL in the POSIX form. Both are empty if l is truncated.
func splitPOSIX(l cluster.ACL) (access, defaults posixList) {
	end := headerSize + ((int(l[0])<<8|int(l[1]))&^posixFlag)*posixEntrySize
	if end > len(l) {
		return "", ""
	}
	return posixList(l[headerSize:end]), posixList(l[end:])
}

func (l posixList) len() int { return len(l) / posixEntrySize }

func (l posixList) at(i int) POSIXEntry {
	var b [posixEntrySize]byte
	copy(b[:], l[i*posixEntrySize:])
	return POSIXEntry{Tag: POSIXTag(b[0]), Bits: uint32(b[1]), ID: binary.BigEndian.Uint32(b[2:])}
}

func (l posixList) entries() (entries []POSIXEntry) {
	for i := range l.len() {
		entries = append(entries, l.at(i))
	}
	return entries
}

func decodePOSIX(l cluster.ACL) POSIX {
	access, defaults := splitPOSIX(l)
	return POSIX{access.entries(), defaults.entries()}
}

// checkPOSIX is CheckSet for the POSIX form.
func checkPOSIX(l cluster.ACL, t cluster.FileType) cluster.Errno {
	p, err := decodePOSIX(l).Canonical()
	switch {
	case err != nil || p.Encode() != l:
		return cluster.EINVAL
	case t == cluster.TypeSymlink || t != cluster.TypeDirectory && len(p.Default) > 0:
		return cluster.ENOTSUP
	}
	return cluster.OK
}

// consistentPOSIX is Consistent for the POSIX form.
func consistentPOSIX(a *cluster.Attr) bool {
	if checkPOSIX(a.ACL, a.Type) != cluster.OK {
		return false
	}
	stored := *a
	storePOSIX(&stored, decodePOSIX(a.ACL))
	return stored == *a
}

// storePOSIX sets an object's ACLs, and its permission bits unless p has no access ACL.
func storePOSIX(a *cluster.Attr, p POSIX) {
	if len(p.Access) >= minimalLen {
		a.Mode = a.Mode&^0o777 | POSIXMode(p.Access)
	}
	if !Extended(p.Access) {
		p.Access = nil
	}
	a.ACL = ""
	if len(p.Access)+len(p.Default) > 0 {
		a.ACL = p.Encode()
	}
}

// chmodPOSIX is Chmod for the POSIX form.
func chmodPOSIX(a *cluster.Attr, mode uint32) {
	p := decodePOSIX(a.ACL)
	p.Access, a.Mode = withMode(p.Access, mode), mode
	storePOSIX(a, p)
}

// setPOSIX is Update for a new ACL in the POSIX form. Like chmod, a change of the access ACL clears the
// set-group-id bit if the user is not in the object's group. Clients send that ACL with every default ACL too.
func setPOSIX(a *cluster.Attr, cred *cluster.Cred, l cluster.ACL) {
	mode, access := a.Mode, storedAccess(a.ACL)
	storePOSIX(a, decodePOSIX(l))
	changed := a.Mode != mode || storedAccess(a.ACL) != access
	if changed && !cred.Root() && !cred.InGroup(a.GID) {
		a.Mode &^= cluster.ModeSetGID
	}
}

// storedAccess returns the entries of an object's extended access ACL, if it has one.
func storedAccess(l cluster.ACL) (access posixList) {
	if IsPOSIX(l) {
		access, _ = splitPOSIX(l)
	}
	return access
}

// inheritPOSIX is Inherit for a directory with the POSIX form. limit is the requested mode.
func inheritPOSIX(a, dir *cluster.Attr, limit uint32) {
	parent := decodePOSIX(dir.ACL)
	if len(parent.Default) == 0 {
		return
	}
	own := POSIX{Access: parent.Inherited(limit)}
	if a.Type == cluster.TypeDirectory {
		own.Default = parent.Default
	}
	storePOSIX(a, own)
}

// evaluatePOSIX is evaluate for the POSIX form. Like Linux, it ignores the ACL if the mask is empty,
// so that named users and groups then count as others.
func evaluatePOSIX(a *cluster.Attr, cred *cluster.Cred) verdict {
	access, mask := storedAccess(a.ACL), a.Mode>>OwningGroup.shift()&7
	if access == "" || mask == 0 || cred.UID == a.UID {
		return verdict{allowed: modeRights(a, cred)}
	}
	const writeAndSearch = 3
	var union uint32
	var inGroup, together bool
	for i := range access.len() {
		switch e := access.at(i); {
		case e.Tag == POSIXUser && cred.UID == e.ID:
			return verdict{allowed: rightsOfBits(a.Type, Everyone, e.Bits&mask)}
		case e.Tag == POSIXOwningGroup && cred.InGroup(a.GID), e.Tag == POSIXGroup && cred.InGroup(e.ID):
			union, inGroup = union|e.Bits&mask, true
			together = together || e.Bits&mask&writeAndSearch == writeAndSearch
		}
	}
	if !inGroup {
		return verdict{allowed: plainRights(a, Everyone)}
	}
	return verdict{allowed: rightsOfBits(a.Type, Everyone, union), keepsNames: !together}
}

// rightsOfBits returns the rights that rwx bits give to a class on an object of type t.
func rightsOfBits(t cluster.FileType, class Who, bits uint32) Rights {
	return plainRights(&cluster.Attr{Type: t, Mode: bits << class.shift()}, class)
}
