package acl

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// This file translates between the two forms of an ACL. No state machine depends on its results.

// translatePOSIX orders the entries as POSIX evaluates them: the owner, users, groups and others.
// POSIX stops at the first class that matches, so each is denied what only later ones are allowed.
// The mask is applied to the entries, and does not become the rights of the group.
func translatePOSIX(t cluster.FileType, list []POSIXEntry, flags Flags) []Entry {
	mask := uint32(7)
	for _, e := range list {
		if e.Tag == POSIXMask {
			mask = e.Bits
		}
	}
	const owner, users, groups, others = 0, 1, 2, 3
	var classes [others + 1][]Entry
	for _, e := range list {
		add := func(class int, who Who, id, bits uint32) {
			as := min(who, Everyone) // a named entry has the rights that its bits give to others
			classes[class] = append(classes[class], Entry{Flags: flags, Who: who, ID: id, Rights: rightsOfBits(t, as, bits)})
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
	return entries
}

// translate returns the NFSv4 entries for the ACLs p of an object.
func (p POSIX) translate(a *cluster.Attr) []Entry {
	access := translatePOSIX(a.Type, withMode(p.Access, a.Mode), 0)
	return append(access, translatePOSIX(a.Type, p.Default, inheritable|InheritOnly)...)
}

// entriesOfPOSIX is Entries for the POSIX form.
func entriesOfPOSIX(a *cluster.Attr) []Entry {
	p := decodePOSIX(a.ACL)
	if a.Mode&groupBits == 0 && a.Mode&7 != 0 {
		p.Access = nil // named users and groups have the rights of others; see evaluatePOSIX
	}
	return p.translate(a)
}

// ToNFS4 replaces an object's POSIX ACLs with the NFSv4 ACL that the migrations of release 0.4
// have stored. After an error, only the owner has access.
func ToNFS4(a *cluster.Attr) error {
	if !IsPOSIX(a.ACL) {
		return nil
	}
	return adopt(a, decodePOSIX(a.ACL).translate(a), nil)
}

// IsTranslation reports whether a has the permissions that ToNFS4 gives to original, apart from the order of named entries.
func IsTranslation(a, original *cluster.Attr) bool {
	want := *original
	if IsPOSIX(a.ACL) || !IsPOSIX(want.ACL) || ToNFS4(&want) != nil || a.Mode != want.Mode {
		return false
	}
	have, shown := ToPOSIX(a)
	wanted, _ := ToPOSIX(&want)
	return a.ACL == want.ACL || shown && have.Equal(wanted)
}

// ToPOSIX returns an object's canonical POSIX ACLs, if they give every user the same rights as its ACL, under
// any owner and in new objects too. The access ACL is never empty. a may have the stored or the visible mode.
func ToPOSIX(a *cluster.Attr) (_ POSIX, ok bool) {
	v := ViewOf(a)
	if a.ACL == "" || IsPOSIX(a.ACL) {
		return v.POSIX, true
	}
	if v.Protected || len(v.Access) > MaxEntries {
		return POSIX{}, false
	}
	candidate := cluster.Attr{Type: a.Type}
	storePOSIX(&candidate, v.POSIX)
	have, shown := Entries(a), Entries(&candidate)
	if !sameRights(a.Type, have, shown) || !sameRights(a.Type, inherited(have, true), inherited(shown, true)) {
		return POSIX{}, false
	}
	return v.POSIX, true
}

// PreferPOSIX returns what to store when a client sets the NFSv4 ACL l on an object. That is the POSIX form with the same
// rights, if the object has POSIX ACLs or l is a copy of such ACLs. Any other ACL must read back as it was set.
func PreferPOSIX(a *cluster.Attr, l cluster.ACL) cluster.ACL {
	if CheckSet(&cluster.SetAttr{Mask: cluster.SetACL, ACL: l}, a.Type) != cluster.OK {
		return l
	}
	current, _ := split(l)
	entries := current.entries()
	changed := cluster.Attr{Type: a.Type}
	store(&changed, entries, nil)
	p, exact := ToPOSIX(&changed)
	if !exact || changed.ACL == "" || ignoresNamed(p.Default) {
		return l
	}
	storePOSIX(&changed, p)
	if IsPOSIX(a.ACL) || slices.Equal(Entries(&changed), entries) {
		return p.Encode()
	}
	return l
}

// ignoresNamed reports whether a list gives the rights of others to its named users and groups; see evaluatePOSIX.
func ignoresNamed(list []POSIXEntry) bool {
	return Extended(list) && POSIXMode(list)&groupBits == 0 && POSIXMode(list)&7 != 0
}

// A principal is whom an entry applies to.
type principal struct {
	who Who
	id  uint32
}

func (e Entry) principal() principal { return principal{who: e.Who, id: e.ID} }

// principalsOf returns the three classes, and each user and group that entries name.
func principalsOf(entries []Entry) []principal {
	principals := []principal{{who: Owner}, {who: OwningGroup}, {who: Everyone}}
	for _, e := range entries {
		if !slices.Contains(principals, e.principal()) {
			principals = append(principals, e.principal())
		}
	}
	return principals
}

// sameRights reports whether two NFSv4 ACLs give every user the same enforced rights. In each ACL, one entry decides a
// user's right. If the ACLs differ for a user, they therefore differ for one who matches only the principals of those two entries.
func sameRights(t cluster.FileType, a, b []Entry) bool {
	if slices.Equal(a, b) {
		return true
	}
	enforced := rightsOfBits(t, Owner, 7)&^publicRights | Delete
	principals := principalsOf(slices.Concat(a, b))
	for i, p := range principals {
		for _, q := range principals[i:] {
			twoUsers := p != q && p.who == User && q.who == User
			if !twoUsers && (allowedTo(a, p, q)^allowedTo(b, p, q))&enforced != 0 {
				return false
			}
		}
	}
	return true
}

// allowedTo returns the rights of a user who matches two principals.
func allowedTo(entries []Entry, p, q principal) Rights {
	var v verdict
	if p.who == Owner || q.who == Owner {
		v.allowed = ownerRights // as in Allows
	}
	for _, e := range entries {
		if of := e.principal(); of == p || of == q || e.Who == Everyone {
			v.add(e)
		}
	}
	return v.allowed
}
