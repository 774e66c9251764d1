package shardset

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestSorterMergesRuns(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	// Gob omits zero fields, so Odd shows whether an entry inherits one from its predecessor.
	type entry struct{ Key, Odd int }
	compare := func(a, b entry) int { return cmp.Compare(a.Key, b.Key) }
	spool, err := NewSpool[entry]()
	must(err)
	defer spool.Close()
	s := NewSorter(spool, compare)
	s.limit = 10 * entryOverhead
	var got, want []entry
	for _, i := range rand.New(rand.NewPCG(1, 1)).Perm(200) {
		e := entry{Key: i, Odd: i % 2}
		want = append(want, e)
		must(s.Add(e, 0))
	}
	must(s.Merge(t.Context(), func(e entry) error {
		got = append(got, e)
		return spool.Add(e)
	}))
	slices.SortFunc(want, compare)
	if len(s.runs) < 20 || !slices.Equal(got, want) {
		t.Errorf("%d runs gave %v, want %v", len(s.runs), got, want)
	}
}
