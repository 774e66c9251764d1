package state

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// TestOpens: the next front-end is told of the opens that nothing is recorded of, and of no
// others: it learns those with what is recorded.
func TestOpens(t *testing.T) {
	m := newManager()
	c, _ := confirm(t, m, 0, "a")
	for i, o := range []struct {
		owner        string
		access, deny uint32
	}{
		{"told", proto.ShareAccessRead, 0},
		{"told, too", proto.ShareAccessRead, 0},
		{"writes", proto.ShareAccessBoth, 0},
		{"denies", proto.ShareAccessRead, proto.ShareDenyWrite},
		{"locks", proto.ShareAccessRead, 0},
	} {
		f := vfs.File{Volume: 1, Ino: vfs.Ino(i), Gen: 7}
		sid, st := open(m, c, o.owner, f, o.access, o.deny)
		if st != proto.OK {
			t.Fatal(o.owner, st)
		}
		if o.owner == "locks" {
			m.cfg.MaxHoldings++
			l, st := m.LockOpen(c, &LockArgs{Open: sid, File: f, Owner: []byte("l")})
			if st != proto.OK {
				t.Fatal(st)
			}
			l.recorded = true
		}
	}
	parts := m.Opens(1 << 20)
	next := successor(m)
	if err := next.Load(0, records(t, m)); err != nil {
		t.Fatal(err)
	}
	if len(parts) != 1 {
		t.Fatalf("%d parts", len(parts))
	}
	for again := range 2 { // what is known is not held twice
		files, err := next.Inherit(parts[0])
		slices.SortFunc(files, func(a, b vfs.File) int { return int(a.Ino) - int(b.Ino) })
		want := []vfs.File{{Volume: 1, Ino: 0, Gen: 7}, {Volume: 1, Ino: 1, Gen: 7}}[:2-2*again]
		if err != nil || !slices.Equal(files, want) {
			t.Errorf("got %v, %v", files, err)
		}
	}
	if !next.Has(vfs.File{Volume: 1, Ino: 1, Gen: 7}) || next.Has(vfs.File{Volume: 1, Ino: 2, Gen: 7}) {
		t.Error("it has not open what it was told of")
	}
	if files := next.Clear(); len(files) != 2 || next.Has(files[0]) {
		t.Errorf("cleared %v", files)
	}

	if files, err := successor(m).Inherit(parts[0]); err != nil || len(files) != 0 {
		t.Errorf("of clients that are gone: %v, %v", files, err)
	}
	if files, err := next.Inherit(parts[0][:len(parts[0])-1]); err == nil || len(files) != 0 {
		t.Errorf("a damaged list: %v, %v", files, err)
	}
	later := slices.Clone(parts[0])
	later[3]++
	if _, err := next.Inherit(later); !errors.Is(err, cluster.EVERSION) {
		t.Errorf("a later format: %v", err)
	}
}

// TestManyOpens: they are told in parts that a message can carry.
func TestManyOpens(t *testing.T) {
	const many, size = 2000, 10_000
	m := newManager()
	m.cfg.MaxHoldings = many
	c, _ := confirm(t, m, 0, "a")
	for i := range many {
		if _, st := open(m, c, fmt.Sprintf("open id: %016x", i%64), vfs.File{Volume: 1, Ino: vfs.Ino(i)}, proto.ShareAccessRead, 0); st != proto.OK {
			t.Fatal(st)
		}
	}
	next := successor(m)
	if err := next.Load(0, records(t, m)); err != nil {
		t.Fatal(err)
	}
	n := 0
	for _, p := range m.Opens(size) {
		files, err := next.Inherit(p)
		if err != nil || len(p) > size || len(files) > size/60 {
			t.Fatalf("%d bytes, %d files: %v", len(p), len(files), err)
		}
		n += len(files)
	}
	if n != many {
		t.Errorf("%d opens, want %d", n, many)
	}
}

// TestHandoffOmitsWhatIsRestoredOtherwise changes one thing about a read-only open. It must be handed
// over only if it is confirmed, keeps a live file, and has nothing that must be or has been recorded.
func TestHandoffOmitsWhatIsRestoredOtherwise(t *testing.T) {
	for name, k := range map[string]struct {
		change func(*Open, *Lock)
		want   int
	}{
		"a first lock in flight": {func(*Open, *Lock) {}, 1},
		"an earlier lock record": {func(_ *Open, l *Lock) { l.before = []vfs.StateID{{1}} }, 0},
		"write access":           {func(o *Open, _ *Lock) { o.access = proto.ShareAccessBoth }, 0},
		"a record":               {func(o *Open, _ *Lock) { o.with = proto.ShareAccessRead }, 0},
		"no confirmation":        {func(o *Open, _ *Lock) { o.unconfirmed = true }, 0},
		"a file in a snapshot":   {func(o *Open, _ *Lock) { o.file.Snapshot = 1 }, 0},
	} {
		m := enrolManager()
		c := enrolled(t, m, "a", 1)
		sid := enrolledOpen(t, m, c, "o", theFile, proto.ShareAccessRead)
		l, _ := m.LockOpen(c, &LockArgs{Open: sid, File: theFile})
		k.change(l.open, l)
		parts := m.Opens(newPart().Len() + maxOpenSize) // just enough for any one open
		if files, err := failOver(t, m).Inherit(parts[0]); err != nil || len(parts) != 1 || len(files) != k.want {
			t.Errorf("with %s, got %v in %d parts, and %v", name, files, len(parts), err)
		}
	}
	if _, err := enrolManager().Inherit(nil); !errors.Is(err, errOpens) {
		t.Errorf("an empty part yields %v", err)
	}
}

// TestHandoffJoinsKnownOpens inherits several stateids of one file. A stateid must make a new open only for
// a live client that was taken over, and only if neither its owner's name nor its hash has an open.
func TestHandoffJoinsKnownOpens(t *testing.T) {
	m := enrolManager()
	c := enrolled(t, m, "a", 1)
	issued := func(owner, salt string) vfs.StateID {
		return m.NewOther(c, KindOpen, proto.ShareAccessRead, []byte(owner), theFile, []byte(salt))
	}
	if m.inherit(c, theFile, issued("o", ""), []byte("o")) {
		t.Error("a client inherits without a failover")
	}
	n := failOver(t, m)
	loaded := n.Client(c.ID)
	for i, k := range []struct {
		other vfs.StateID
		file  vfs.File
		owner string
		want  bool
	}{
		{issued("o", ""), theFile, "o", true},
		{issued("o", ""), another, "o", false},
		{issued("o", "nameless"), theFile, "", false},
		{issued("o", "again"), theFile, "o", false},
	} {
		if got := n.inherit(loaded, k.file, k.other, []byte(k.owner)); got != k.want {
			t.Errorf("stateid %d makes a new open: %v", i, got)
		}
	}
	n.Evict(c.ID)
	if n.inherit(loaded, theFile, issued("x", ""), []byte("x")) {
		t.Error("a client that is gone inherits")
	}
}
