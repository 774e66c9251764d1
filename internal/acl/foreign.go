package acl

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// This file translates the ACLs of other file systems. No state machine calls it.

var errMalformed = errors.New("the ACL is malformed")

// A POSIXEntry is an entry of a POSIX.1e ACL.
type POSIXEntry struct {
	Tag  POSIXTag
	ID   uint32 // of a POSIXUser or POSIXGroup
	Bits uint32 // rwx
}

// A POSIXTag has the values that Linux and the NFSACL protocol use.
type POSIXTag uint16

// The tags.
const (
	POSIXOwner POSIXTag = 1 << iota
	POSIXUser
	POSIXOwningGroup
	POSIXGroup
	POSIXMask
	POSIXOthers
)

// ParsePOSIX decodes the value of system.posix_acl_access or system.posix_acl_default.
// An empty value has no entries.
func ParsePOSIX(value []byte) (entries []POSIXEntry, _ error) {
	const version, header, size = 2, 4, 8
	le := binary.LittleEndian
	if len(value) == 0 {
		return nil, nil
	}
	if len(value)%size != header || le.Uint32(value) != version {
		return nil, errMalformed
	}
	for e := range slices.Chunk(value[header:], size) {
		entries = append(entries, POSIXEntry{Tag: POSIXTag(le.Uint16(e)), Bits: uint32(le.Uint16(e[2:])), ID: le.Uint32(e[4:])})
	}
	return entries, nil
}

// FromPOSIX gives an object the equivalent of a POSIX access ACL and default ACL, either of which
// may be empty. The mask is applied to the entries, and does not become the rights of the
// group. After an error, only the owner has access.
func FromPOSIX(a *cluster.Attr, access, defaults []POSIXEntry) (err error) {
	entries := fromMode(a)
	if len(access) > 0 {
		entries, err = translatePOSIX(a.Type, access, 0)
	}
	if err == nil && len(defaults) > 0 && a.Type == cluster.TypeDirectory {
		var more []Entry
		more, err = translatePOSIX(a.Type, defaults, inheritable|InheritOnly)
		entries = append(entries, more...)
	}
	return adopt(a, entries, err)
}

// translatePOSIX orders the entries as POSIX evaluates them: the owner, users, groups and others.
// POSIX stops at the first class that matches, so each is denied what only later ones are allowed.
func translatePOSIX(t cluster.FileType, list []POSIXEntry, flags Flags) ([]Entry, error) {
	mask, tags := uint32(7), POSIXTag(0)
	for _, e := range list {
		if tags |= e.Tag; e.Tag == POSIXMask {
			mask = e.Bits
		}
	}
	if required := POSIXOwner | POSIXOwningGroup | POSIXOthers; tags&required != required {
		return nil, errMalformed
	}
	const owner, users, groups, others = 0, 1, 2, 3
	var classes [others + 1][]Entry
	for _, e := range list {
		add := func(class int, who Who, id, bits uint32) {
			as := min(who, Everyone) // a named entry has the rights that its bits give to others
			rights := plainRights(&cluster.Attr{Type: t, Mode: bits & 7 << as.shift()}, as)
			classes[class] = append(classes[class], Entry{Flags: flags, Who: who, ID: id, Rights: rights})
		}
		switch e.Tag {
		case POSIXOwner:
			add(owner, Owner, 0, e.Bits)
		case POSIXUser:
			add(users, User, e.ID, e.Bits&mask)
		case POSIXOwningGroup:
			add(groups, OwningGroup, 0, e.Bits&mask)
		case POSIXGroup:
			add(groups, Group, e.ID, e.Bits&mask)
		case POSIXOthers:
			add(others, Everyone, 0, e.Bits)
		case POSIXMask:
		default:
			return nil, errMalformed
		}
	}
	var entries []Entry
	var later Rights
	for _, class := range slices.Backward(classes[:]) {
		var denials []Entry
		for _, e := range class {
			if e.Deny, e.Rights = true, later&^e.Rights; e.Rights != 0 {
				denials = append(denials, e)
			}
		}
		for _, e := range class {
			later |= e.Rights
		}
		entries = slices.Concat(class, denials, entries)
	}
	return entries, nil
}

// FromXDR gives an object the equivalent of another server's acl attribute. An ACL without entries
// leaves the mode in force. resolve returns the id of a user or group. An entry for a principal
// that it does not know is dropped if it allows, and applies to everyone if it denies; lost
// describes these entries. After an error, only the owner has access.
func FromXDR(a *cluster.Attr, value []byte, resolve func(name string, group bool) (uint32, bool)) (lost []string, _ error) {
	const word = 4
	be := binary.BigEndian
	if len(value) < word {
		return nil, adopt(a, nil, errMalformed)
	}
	count, rest := be.Uint32(value), value[word:]
	if count == 0 {
		return nil, nil
	}
	var entries []Entry
	for range count {
		if len(rest) < 4*word || (uint64(be.Uint32(rest[3*word:]))+3)&^3 > uint64(len(rest)-4*word) {
			return nil, adopt(a, nil, errMalformed)
		}
		kind, flags, n := be.Uint32(rest), be.Uint32(rest[word:]), int(be.Uint32(rest[3*word:]))
		e := Entry{Deny: kind == TypeDeny, Flags: Flags(flags) & AllFlags, Who: User, Rights: Rights(be.Uint32(rest[2*word:])) & AllRights}
		name := string(rest[4*word:][:n])
		rest = rest[4*word+(n+3)&^3:]
		if a.Type != cluster.TypeDirectory || e.Flags&inheritable == 0 {
			if !e.effective() {
				continue
			}
			e.Flags = 0
		}
		known := true
		if special, ok := Special(name); ok {
			e.Who = special
		} else if e.ID, known = resolve(name, flags&FlagGroup != 0); flags&FlagGroup != 0 {
			e.Who = Group
		}
		switch {
		case kind > TypeDeny:
			lost = append(lost, fmt.Sprintf("the audit or alarm entry for %q was dropped", name))
			continue
		case !known && !e.Deny:
			lost = append(lost, fmt.Sprintf("the ACL entry for unknown %q was dropped", name))
			continue
		case !known:
			lost = append(lost, fmt.Sprintf("the ACL's denial for unknown %q now applies to everyone", name))
			e.Who, e.ID = Everyone, 0
		}
		entries = append(entries, e)
	}
	return lost, adopt(a, entries, nil)
}

// adopt stores translated entries, or restricts an object to its owner if it cannot.
func adopt(a *cluster.Attr, entries []Entry, err error) error {
	if err == nil && len(entries) > MaxEntries {
		err = fmt.Errorf("the ACL needs %d entries, and the limit is %d", len(entries), MaxEntries)
	}
	if err != nil {
		RestrictToOwner(a)
		return err
	}
	if store(a, entries, nil); restatesMode(a, entries) {
		a.ACL = ""
	}
	return nil
}

// MapIDs replaces an object's owner and group, and the users and groups that its ACL names. After an
// error of translate, the object is unchanged.
func MapIDs(a *cluster.Attr, translate func(id uint32, group bool) (uint32, error)) error {
	uid, err := translate(a.UID, false)
	if err != nil {
		return err
	}
	gid, err := translate(a.GID, true)
	if err != nil {
		return err
	}
	current, original := split(a.ACL)
	entries := slices.Concat(current.entries(), original.entries())
	for i, e := range entries {
		if !e.named() {
			continue
		}
		entries[i].ID, err = translate(e.ID, e.Who == Group)
		if err != nil {
			return err
		}
	}
	a.UID, a.GID = uid, gid
	if a.ACL != "" {
		a.ACL = encode(entries[:current.len()], entries[current.len():])
	}
	return nil
}

// RestrictToOwner is for an object whose ACL cannot be kept. Its mode alone could grant more than the ACL does.
func RestrictToOwner(a *cluster.Attr) { a.Mode, a.ACL = a.Mode&^0o077, "" }

// restatesMode reports whether entries have the same effect as the mode that they yield. Most servers
// make up such an ACL for an object without one, each in its own way.
func restatesMode(a *cluster.Attr, entries []Entry) bool {
	if slices.ContainsFunc(entries, func(e Entry) bool { return e.named() || e.Flags != 0 }) {
		return false
	}
	meaningful := Read | Write | Append | Execute | Delete | ownerRights
	if a.Type == cluster.TypeDirectory {
		meaningful |= DeleteChild
	}
	for _, principals := range [][]Who{{Owner, OwningGroup, Everyone}, {Owner, Everyone}, {OwningGroup, Everyone}, {Everyone}} {
		v := verdictFor(entries, principals...)
		if principals[0] == Owner {
			v.allowed |= ownerRights
		}
		if (v.allowed^plainRights(a, principals[0]))&meaningful != 0 || v.denied&Delete != 0 {
			return false
		}
	}
	return true
}
