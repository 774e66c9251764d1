package acl

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

func directory(l cluster.ACL) cluster.Attr {
	a := cluster.Attr{Type: cluster.TypeDirectory, UID: 1, GID: 1}
	Update(&a, &cluster.Cred{}, &cluster.SetAttr{Mask: cluster.SetACL, ACL: l})
	return a
}

func chmod(a cluster.Attr, mode uint32) cluster.Attr {
	a.Mode = mode
	Update(&a, &cluster.Cred{}, &cluster.SetAttr{Mask: cluster.SetMode})
	return a
}

var users = []cluster.Cred{
	{UID: 1, GID: 1}, {UID: 1, GID: 2}, {UID: 2, GID: 1}, {UID: 2, GID: 2}, {UID: 3, GID: 2, GIDs: []uint32{1}}, {UID: 3, GID: 3},
}

func TestModeRoundTrip(t *testing.T) {
	for mode := range uint32(0o1000) {
		plain := cluster.Attr{Type: cluster.TypeDirectory, UID: 1, GID: 1, Mode: mode}
		explicit := plain
		explicit.ACL = New(Entries(&plain)...)
		if got := directory(explicit.ACL); got != plain {
			t.Fatalf("setting the ACL of mode %o: got mode %o, ACL %q", mode, got.Mode, got.ACL)
		}
		for _, u := range users {
			if got, want := evaluate(&explicit, &u).allowed, evaluate(&plain, &u).allowed; got != want {
				t.Fatalf("mode %o, user %v: the ACL allows %x, the mode %x", mode, u, got, want)
			}
		}
	}
}

// checkRules checks what chmod and inheritance guarantee for any ACL.
func checkRules(t *testing.T, l cluster.ACL, mode uint32) {
	dir := directory(l)
	require := func(ok bool, rule string) {
		if !ok {
			t.Fatalf("mode %o, ACL %+v: violates %q", mode, Entries(&dir), rule)
		}
	}
	after := chmod(dir, mode)
	require(after.Mode == mode && Consistent(&after) && len(after.ACL) <= MaxSize, "chmod sets the mode")
	if closed := chmod(dir, 0); closed.ACL != "" {
		require(chmod(closed, mode) == after, "chmod can be undone")
	}
	for _, u := range users {
		if u.UID == dir.UID {
			require(Bits(&after, &u) == mode>>6, "the owner has its bits")
		} else {
			require(Bits(&after, &u)&^(mode>>3|mode) == 0, "the mode limits all users")
		}
	}
	same, masked := dir, dir
	Chmod(&same, VisibleMode(&dir))
	require(same == dir, "writing the mode back changes nothing")
	Chmod(&masked, mode)
	require(VisibleMode(&masked) == mode && Consistent(&masked) && len(masked.ACL) <= MaxSize, "Chmod sets the visible mode")
	ownerOnly := masked
	Chmod(&ownerOnly, mode^0o100)
	for _, u := range users[2:] {
		require(Bits(&masked, &u)&^(mode>>3|mode) == 0 || masked == dir, "the visible mode limits all users")
		require(Bits(&ownerOnly, &u) == Bits(&masked, &u) || masked == dir, "the owner's bits do not affect others")
	}
	for _, kind := range []cluster.FileType{cluster.TypeRegular, cluster.TypeDirectory} {
		child := cluster.Attr{Type: kind, UID: 1, GID: 1, Mode: mode}
		literal := child
		entries := inherited(Entries(&dir), kind == cluster.TypeDirectory)
		literal.ACL = New(entries...)
		require(slices.Equal(entries, inherited(Entries(&after), kind == cluster.TypeDirectory)), "chmod keeps inheritable entries")
		Inherit(&child, &after, &cluster.SetAttr{Mask: cluster.SetMode}, false)
		require(Consistent(&child) && child.Mode&^mode == 0, "the requested mode limits a new object")
		for _, u := range users[2:] {
			got, want := evaluate(&child, &u).allowed&^publicRights, evaluate(&literal, &u)
			require(got&want.denied == 0, "inherited denials hold")
			require(mode != 0o777 || want.allowed&^publicRights&^got == 0, "inherited grants hold")
			require(modeOf(entries) == 0 || got&^want.allowed == 0, "inheritance adds no rights")
		}
	}
}

func TestRandomACLs(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		var entries []Entry
		for range r.IntN(10) {
			e := Entry{Deny: r.IntN(3) == 0, Flags: Flags(r.IntN(16)), Who: Who(r.IntN(5)), Rights: Rights(r.Uint32()) & AllRights}
			if e.named() {
				e.ID = 1 + r.Uint32N(2)
			}
			if e.Valid() {
				entries = append(entries, e)
			}
		}
		checkRules(t, New(entries...), min(r.Uint32N(0o1200), 0o777))
	}
}

func FuzzStored(f *testing.F) {
	f.Add(string(New(slices.Repeat([]Entry{{Flags: inheritable, Who: User, ID: 2, Rights: AllRights}}, MaxEntries)...)), uint32(0o124))
	f.Add(string(New(Entry{Who: Everyone, Rights: Read})), uint32(0o640))
	f.Add("\x00\x02short", uint32(0))
	f.Fuzz(func(t *testing.T, s string, mode uint32) {
		a := cluster.Attr{ACL: cluster.ACL(s)}
		Bits(&a, &users[0]) // must not panic on a corrupt ACL
		XDR(&a)
		if CheckSet(&cluster.SetAttr{Mask: cluster.SetACL, ACL: a.ACL}, cluster.TypeDirectory) == cluster.OK {
			checkRules(t, a.ACL, mode&0o777)
		}
	})
}

func TestChmodKeepsTeamRights(t *testing.T) {
	const both, all = FileInherit | DirectoryInherit, Read | Write | Append | Execute
	dir := directory(New(
		Entry{Flags: both, Who: Owner, Rights: all}, Entry{Flags: both, Who: Group, ID: 300, Rights: all},
		Entry{Flags: both, Who: OwningGroup, Rights: Read | Execute}, Entry{Flags: both, Who: Everyone, Rights: Read | Execute},
	))
	colleague, member := cluster.Cred{UID: 2, GID: 300}, cluster.Cred{UID: 3, GID: 1}
	for _, c := range []struct {
		created, chmod    uint32
		colleague, member uint32
	}{
		{0o666, 0o664, 6, 4},
		{0o666, 0o764, 6, 4}, // chmod u+x
		{0o600, 0o664, 6, 4}, // sed -i and rsync copy the mode to a private file
		{0o666, 0o644, 4, 4},
		{0o666, 0o600, 0, 0},
		{0o666, 0o2770, 7, 5},
	} {
		a := cluster.Attr{Type: cluster.TypeRegular, UID: 1, GID: 1, Mode: c.created}
		Inherit(&a, &dir, &cluster.SetAttr{Mask: cluster.SetMode}, false)
		if got := VisibleMode(&a); got != c.created&0o775 {
			t.Errorf("created with mode %o: got %o", c.created, got)
		}
		if Chmod(&a, c.chmod); VisibleMode(&a) != c.chmod || Bits(&a, &colleague) != c.colleague || Bits(&a, &member) != c.member {
			t.Errorf("%+v: got mode %o, colleague %d, member %d", c, VisibleMode(&a), Bits(&a, &colleague), Bits(&a, &member))
		}
	}
}

func TestNamedEntryMakesNoSetGIDProgram(t *testing.T) {
	a := cluster.Attr{Type: cluster.TypeRegular, Mode: 0o2700, ACL: New(Entry{Who: Owner, Rights: AllRights}, Entry{Who: User, ID: 2, Rights: Execute})}
	if got := VisibleMode(&a); got != 0o710 {
		t.Errorf("got mode %o, want 710", got)
	}
	if Chmod(&a, 0o2710); VisibleMode(&a) != 0o2710 || a.Mode != 0o2710 {
		t.Errorf("after chmod g+s: got mode %o, stored as %o; want 2710", VisibleMode(&a), a.Mode)
	}
}
