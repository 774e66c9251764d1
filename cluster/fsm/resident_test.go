package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
)

// labelingCore lets the ranges of 'A' become resident. It takes the value "bad" for damage.
type labelingCore struct{ scriptCore }

func (labelingCore) ResidentRanges() []byte { return []byte("A") }

func (labelingCore) Labels(_, value []byte) (Labels, bool) { return Labels{}, string(value) != "bad" }

const spoolPrefix, spoolEnd = "A00000001", "A00000002"

// A spool is a machine with one range. It wraps the database, to count scans and to interrupt commits.
type spool struct {
	database
	*residentSet
	t            *testing.T
	m            *Machine
	scans        int
	aroundCommit func(visible bool)
}

func newSpool(t *testing.T) *spool {
	m, err := Open(Options{Dir: "group", FS: vfs.NewMem(), Core: labelingCore{}, MemTableBytes: 4 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	s := &spool{database: m.tx.db, residentSet: m.tx.cache.residents, t: t, m: m, aroundCommit: func(bool) {}}
	m.tx.db = s
	m.current.Load().db = s
	return s
}

func (s *spool) newIter(lower, upper []byte) (dbIterator, error) {
	s.scans++
	return s.database.newIter(lower, upper)
}

func (s *spool) newBatch(bytes int) dbBatch { return spoolBatch{s.database.newBatch(bytes), s} }

type spoolBatch struct {
	dbBatch
	s *spool
}

func (b spoolBatch) commit() error {
	b.s.aroundCommit(false)
	defer b.s.aroundCommit(true)
	return b.dbBatch.commit()
}

// run applies a script, in which a slash stands for the range's prefix.
func (s *spool) run(text string) {
	index, _ := s.m.Applied()
	s.m.Apply([]cluster.Entry{{Index: index + 1, Term: 1, Command: command(Envelope{}, strings.ReplaceAll(text, "/", spoolPrefix))}})
}

func (s *spool) lists(want ...string) {
	s.t.Helper()
	var got []string
	s.m.Reader().Ascend([]byte(spoolPrefix), []byte(spoolEnd), func(key, value []byte) bool {
		got = append(got, fmt.Sprintf("%s=%s", key[rangePrefixLen:], value))
		return true
	})
	if !slices.Equal(got, want) {
		s.t.Fatalf("got %v, want %v", got, want)
	}
}

// pass lets n records pass through the range, and lists each of them.
func (s *spool) pass(n int) {
	for i := range n {
		s.run(fmt.Sprintf("set /%d x", i))
		s.lists(fmt.Sprintf("%d=x", i))
		s.run(fmt.Sprintf("del /%d", i))
	}
}

// TestSpoolIsListedFromMemory checks that only the first listings of a spool meet its tombstones, and
// that a failed command and a damaged record do not enter the tree.
func TestSpoolIsListedFromMemory(t *testing.T) {
	s := newSpool(t)
	s.pass(500)
	if s.scans > minWastedSteps {
		t.Errorf("%d of 500 listings have read the database", s.scans)
	}
	s.run("set /a 1; fail ENOENT")
	s.lists()
	s.run("set /a 1; set /b bad")
	for range 5 {
		s.lists("a=1", "b=bad")
	}
	if s.bytes != 0 {
		t.Errorf("%d bytes of a damaged range are resident", s.bytes)
	}
}

// TestResidentRangeChangesWithDatabase lists a range just before and after a commit becomes visible.
func TestResidentRangeChangesWithDatabase(t *testing.T) {
	s := newSpool(t)
	s.pass(50)
	s.run("set /a 1")
	s.aroundCommit = func(visible bool) {
		if visible {
			s.lists("b=2")
		} else {
			s.lists("a=1")
		}
	}
	s.run("del /a; set /b 2")
}

// TestLoadBesideCommit puts the three steps of a load before, within and after a commit, in every order.
func TestLoadBesideCommit(t *testing.T) {
	const moments = 4
	for i := range moments * moments * moments {
		at := []int{i % moments, i / moments % moments, i / moments / moments}
		if !slices.IsSorted(at) {
			continue
		}
		s := newSpool(t)
		s.run("set /a 1; set /b 1")
		id := rangeID([]byte(spoolPrefix))
		s.beginLoad(id, minWastedSteps)
		var r *trackedRange
		var loaded treeVersion
		now := 0
		step := func(bool) {
			if now == at[0] {
				r, _ = s.beginLoad(id, minWastedSteps)
			}
			if now == at[1] {
				loaded.tree, _, _ = s.load(s, id, minWastedSteps)
			}
			if now == at[2] && r != nil {
				s.endLoad(id, r, loaded.tree, true)
			}
			if now < moments/2 {
				s.lists("a=1", "b=1")
			} else {
				s.lists("b=2", "c=2")
			}
			now++
		}
		s.aroundCommit = step
		step(false)
		s.run("del /a; set /b 2; set /c 2")
		step(true)
		if _, resident := s.version(id); !resident && at[0] == 0 && at[2] == moments-1 {
			t.Errorf("%v: a commit has prevented the load", at)
		}
	}
}

// TestResidentRangesAreBounded makes too many ranges resident, and then too large ones.
func TestResidentRangesAreBounded(t *testing.T) {
	s := newSpool(t)
	value := make([]byte, maxTreeBytes/2)
	for i := range maxResidents + 5 {
		prefix := fmt.Appendf(nil, "A%08d", i)
		for range 2 {
			s.charge(s, prefix, append(prefix, 1), minWastedSteps)
		}
		if i >= maxResidents {
			var o overlay
			o.reset()
			o.put(prefix, value, ovSet)
			s.beginCommit(&o, 1)
			s.endCommit()
		}
		if len(s.ranges) > maxResidents || s.bytes > maxResidentBytes {
			t.Fatalf("%d ranges have %d bytes", len(s.ranges), s.bytes)
		}
	}
	sum := 0
	for _, r := range s.ranges {
		sum += r.tree.Bytes()
	}
	if sum == 0 || sum != s.bytes {
		t.Errorf("the trees have %d bytes, and %d are counted", sum, s.bytes)
	}
}
