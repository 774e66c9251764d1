package acl

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

func withACL(a cluster.Attr, l cluster.ACL) cluster.Attr {
	Update(&a, &cluster.Cred{}, &cluster.SetAttr{Mask: cluster.SetACL, ACL: l})
	return a
}

// randomEdit inserts up to three entries, most of which allow.
func randomEdit(rng *rand.Rand, entries []Entry) []Entry {
	for range rng.IntN(4) {
		e := Entry{Deny: rng.IntN(4) == 0, Who: Who(rng.IntN(5)), Rights: rightsOfBits(cluster.TypeDirectory, Everyone, rng.Uint32N(8))}
		e.Flags = []Flags{0, inheritable, inheritable, inheritable | InheritOnly, FileInherit}[rng.IntN(5)]
		if e.named() {
			e.ID = 1 + rng.Uint32N(3)
		}
		entries = slices.Insert(entries, rng.IntN(len(entries)+1), e)
	}
	return entries
}

// TestViewNeverAllowsMore edits, inherits and masks NFSv4 ACLs at random. A view must list every named user and group,
// and a copy with the view's ACLs must give nobody but its owner a new right. Linux must be able to set what a shown default ACL yields.
func TestViewNeverAllowsMore(t *testing.T) {
	rng := rand.New(rand.NewPCG(9, 10))
	check := func(a cluster.Attr) {
		v := ViewOf(&a)
		copied := withACL(a, v.Encode())
		if !Consistent(&copied) {
			t.Fatalf("%v has the malformed view %v", Entries(&a), v)
		}
		for cred := range everyUser {
			if cred.UID != a.UID && Bits(&copied, cred)&^Bits(&a, cred) != 0 {
				t.Fatalf("%v has the view %v, which allows more to %+v", Entries(&a), v, cred)
			}
		}
		for _, e := range Entries(&a) {
			same := func(p POSIXEntry) bool { return p.Tag == posixTags[e.Who] && p.ID == e.ID }
			if !slices.ContainsFunc(slices.Concat(v.Access, v.Default), same) {
				t.Fatalf("the view %v lacks %v", v, e)
			}
		}
	}
	for range 1000 {
		dir := randomPOSIXDir(t, rng)
		dir = withACL(dir, New(randomEdit(rng, Entries(&dir))...))
		child, _ := createIn(&dir, rng)
		if v := ViewOf(&dir); len(v.Default) > 0 && !v.Approximate && ViewOf(&child).Protected {
			t.Fatalf("%v has a default ACL, but its new objects are protected", Entries(&dir))
		}
		for _, a := range []cluster.Attr{dir, child} {
			check(a)
			Chmod(&a, rng.Uint32N(0o1000))
			check(a)
		}
	}
}

// TestApproximateDefaults adds entries with random flags to directories. Below a copy with an approximate default ACL, nobody but
// the owner may gain a right at any depth. In the original, the mode that Linux derives from that ACL must cost nobody a right.
// Below a strict one, it must give nobody a right that the strictest umask withholds. Inheritable entries that share must be visible.
func TestApproximateDefaults(t *testing.T) {
	rng := rand.New(rand.NewPCG(13, 14))
	create := func(dir cluster.Attr, kind cluster.FileType, mode uint32) cluster.Attr {
		a := cluster.Attr{Type: kind, UID: 2, GID: 2, Mode: mode & 0o700} // the strictest umask
		Inherit(&a, &dir, &cluster.SetAttr{Mask: cluster.SetMode, Mode: a.Mode, Umasked: mode & 0o077}, false)
		return a
	}
	wantWithin := func(a, limit cluster.Attr) {
		t.Helper()
		for cred := range everyUser {
			if cred.UID != a.UID && Bits(&a, cred)&^Bits(&limit, cred) != 0 {
				t.Fatalf("%v allows more to %+v than %v", Entries(&a), cred, Entries(&limit))
			}
		}
	}
	var approximate int
	for range 1000 {
		dir := randomPOSIXDir(t, rng)
		added := randomEdit(rng, nil)
		for i := range added {
			added[i].Flags = Flags(rng.IntN(8))
		}
		entries := Entries(&dir)
		if rng.IntN(3) == 0 {
			entries = fromMode(&dir) // only the added entries are inherited
		}
		dir = withACL(dir, New(append(added, entries...)...))
		v := ViewOf(&dir)
		shares := func(e Entry) bool { return e.Flags&inheritable != 0 && e.shares() }
		if len(v.Default) == 0 && slices.ContainsFunc(Entries(&dir), shares) {
			t.Fatalf("%v has no default ACL for setfacl to remove", Entries(&dir))
		}
		if !v.Approximate {
			continue
		}
		approximate++
		for _, kind := range []cluster.FileType{cluster.TypeRegular, cluster.TypeDirectory} {
			if v.Strict {
				set := cluster.SetAttr{Mask: cluster.SetMode, Mode: POSIXMode(v.Default)}
				v.AssumeUmask(&set, kind)
				a := cluster.Attr{Type: kind, UID: 2, GID: 2, Mode: set.Mode}
				Inherit(&a, &dir, &set, false)
				wantWithin(a, create(dir, kind, 0o777))

				exclusive := create(dir, cluster.TypeRegular, 0o600)
				Chmod(&exclusive, POSIXMode(v.Default)&^uint32(Withheld(&dir)))
				wantWithin(exclusive, create(dir, cluster.TypeRegular, 0o777))
			} else {
				wantWithin(create(dir, kind, 0o777), create(dir, kind, POSIXMode(v.Default)))
			}
			original, copied := dir, withACL(dir, v.Encode())
			for range 3 {
				wantWithin(create(copied, kind, 0o777), create(original, kind, 0o777))
				original = create(original, cluster.TypeDirectory, 0o777)
				copied = create(copied, cluster.TypeDirectory, 0o777)
			}
		}
	}
	if approximate < 100 {
		t.Errorf("only %d default ACLs were approximate", approximate)
	}
}

// TestPreferPOSIXKeepsTheRights edits POSIX ACLs at random through their NFSv4 entries. The stored form must give each user
// the requested rights, in new subdirectories too, and must often be the POSIX form.
func TestPreferPOSIXKeepsTheRights(t *testing.T) {
	rng := rand.New(rand.NewPCG(11, 12))
	subdirectory := func(dir cluster.Attr) cluster.Attr {
		a := cluster.Attr{Type: cluster.TypeDirectory, UID: 2, GID: 2, Mode: 0o777}
		Inherit(&a, &dir, &cluster.SetAttr{Mask: cluster.SetMode, Mode: a.Mode}, false)
		return a
	}
	var kept int
	for range 1000 {
		dir := randomPOSIXDir(t, rng)
		sent := New(randomEdit(rng, Entries(&dir))...)
		want, got := withACL(dir, sent), withACL(dir, PreferPOSIX(&dir, sent))
		wantBelow, gotBelow := subdirectory(want), subdirectory(got)
		for cred := range everyUser {
			if Bits(&got, cred) != Bits(&want, cred) || Bits(&gotBelow, cred) != Bits(&wantBelow, cred) {
				t.Fatalf("%v is stored as %v, which differs for %+v", Entries(&want), ViewOf(&got), cred)
			}
		}
		if IsPOSIX(got.ACL) {
			kept++
		}
	}
	if kept < 250 {
		t.Errorf("only %d ACLs have kept the POSIX form", kept)
	}
}
