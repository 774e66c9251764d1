package backup

import (
	"maps"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// TestContentsOfBackup checks the shares of a full and of an incremental backup, and that only used remotes are named.
func TestContentsOfBackup(t *testing.T) {
	s := newSource(t)
	s.newHost(1).remotes["unused"] = 2
	coded := s.dir(root, "coded", codedClass)
	s.fileIn(coded, "large", cluster.MinCoded)
	small := s.fileIn(coded, "small", 100)
	s.fileIn(s.dir(root, "cold", coldClass), "f", 20_000)
	s.fileIn(coded, "unchanged", 1000)
	s.file("empty", 0)
	want := []Share{
		{Storage{Form: FormOf(codedClass)}, cluster.MinCoded},
		{Storage{Copies: 1, Disk: cluster.HDD}, 1100},
		{Storage{Copies: 2, Remote: 1}, 20_000},
	}
	expect := func(s *site, want []Share, written uint64) *Contents {
		t.Helper()
		s.backUp()
		last := s.status(TypeBackup).Last
		missing := slices.ContainsFunc(want, func(x Share) bool { return !slices.Contains(last.Contents.Shares, x) })
		if missing || len(last.Contents.Shares) != len(want) || last.WrittenBytes() != written {
			t.Errorf("got %+v with %d bytes, want %+v", last.Contents.Shares, last.WrittenBytes(), want)
		}
		return last.Contents
	}
	expect(s, want, cluster.MinCoded+21_100)
	s.do(volume.Remove{Dir: coded, Name: "large"})
	s.do(s.write(small, 100, 100))
	want[1].Bytes = 1200
	if got := expect(s, want[1:], 21_200).Remotes; !maps.Equal(got, map[cluster.RemoteID]string{1: "lake"}) {
		t.Errorf("got the remotes %v", got)
	}

	d, _ := s.newTarget()
	d.restoreNow(takeOver)
	d.location = Location{Name: "vault:new", Remote: 1, Path: "new/"}
	want[2].Remote = 7
	if got := expect(d, want[1:], 21_200).Offloaded; got != 20_000 {
		t.Errorf("the restored volume's backup counts %d offloaded bytes", got)
	}
}

// TestSharesAreBounded counts data in more ways than a cursor has room for. No byte may be lost, or stay after its removal.
func TestSharesAreBounded(t *testing.T) {
	var c Contents
	share := func(i int) Share { return Share{Storage{Remote: cluster.RemoteID(i)}, 10} }
	for i := range maxShares + 1 {
		c.add(share(i))
	}
	c.add(share(0))
	if len(c.Shares) != maxShares || c.Shares[0].Bytes != 20 || c.Shares[maxShares-1] != (Share{otherStorage, 20}) {
		t.Fatalf("got %+v", c.Shares)
	}
	for i := range maxShares {
		c.subtract(share(i))
	}
	if want := []Share{share(0), {otherStorage, 10}}; !slices.Equal(c.Shares, want) {
		t.Errorf("got %+v, want %+v", c.Shares, want)
	}
}

// TestSplit checks that the data for an unusable remote stays on the disks, and that the cold data of snapshots
// does not count as more than the files have.
func TestSplit(t *testing.T) {
	local := Share{Storage{Remote: 2}, 10}
	c := Contents{
		Offloaded: 5000, Remotes: map[cluster.RemoteID]string{1: "lake", 2: "sea"},
		Shares: []Share{{Storage{Remote: 1, Delayed: true}, 100}, local},
	}
	if onDisks, cold := c.Split(func(name string) bool { return name == "lake" }); !slices.Equal(onDisks, []Share{local}) || cold != 100 {
		t.Errorf("got %+v on the disks and %d bytes in remotes", onDisks, cold)
	}
}

// TestNeedWithoutContents checks that all bytes of a backup without classes count, with three copies.
func TestNeedWithoutContents(t *testing.T) {
	var need Need
	old := &Summary{Bytes: 100}
	need.Add(old)
	if need != (Need{Disks: 300, DisksOnly: 300}) || old.WrittenBytes() != 100 {
		t.Errorf("got %+v for %d bytes", need, old.WrittenBytes())
	}
}

// TestNearestForm checks that a form loses only what does not fit, and that its copies survive as many failures as its code.
func TestNearestForm(t *testing.T) {
	full := Form{Copies: 2, MinCopies: 1, Code: cluster.Code{K: 8, M: 3}, Disk: cluster.HDD}
	never := func(Form) bool { return false }
	for _, c := range []struct {
		saved Form
		fits  func(Form) bool
		want  string
	}{
		{full, func(Form) bool { return true }, "copies=2 min_copies=1 ec=8+3 disk=hdd"},
		{full, func(f Form) bool { return f.MinCopies == 0 }, "copies=2 ec=8+3 disk=hdd"},
		{full, func(f Form) bool { return f.Disk == cluster.AnyDisk }, "copies=2 min_copies=1 ec=8+3"},
		{full, func(f Form) bool { return f.Code.IsZero() }, "copies=3 min_copies=1 disk=hdd"},
		{Form{Copies: 1, Code: cluster.Code{K: 4, M: 1}}, never, "copies=2"},
		{Form{Copies: 3, Code: cluster.Code{K: 4, M: 1}}, never, "copies=3"},
		{Form{Copies: 4, Disk: cluster.HDD}, never, "copies=4"},
	} {
		if got := must(c.saved.Nearest(func(f Form) (bool, error) { return c.fits(f), nil })); got.String() != c.want {
			t.Errorf("%v becomes %v, want %s", c.saved, got, c.want)
		}
	}
}
