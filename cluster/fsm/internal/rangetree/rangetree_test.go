package rangetree

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// TestModel compares random queries with an array of the records. It also queries earlier trees,
// which later changes must not affect.
func TestModel(t *testing.T) {
	const keys = 64
	type version struct {
		tree    Tree
		records [keys]*Record
	}
	rng := rand.New(rand.NewPCG(1, 2))
	var latest version
	var history []version
	for step := range 3000 {
		key := []byte{byte(rng.IntN(keys))}
		if rng.IntN(3) == 0 {
			latest.tree = latest.tree.Without(key)
			latest.records[key[0]] = nil
		} else {
			r := &Record{Key: key, Tags: [4]uint64{rng.Uint64N(4), 0, rng.Uint64N(4)}, Reach: rng.Uint64N(20)}
			latest.tree = latest.tree.With(r)
			latest.records[key[0]] = r
		}
		history = append(history, latest)

		v := history[rng.IntN(len(history))]
		lower, upper := rng.IntN(keys/2), rng.IntN(keys+1)
		q := Query{Lower: []byte{byte(lower)}, Upper: []byte{byte(upper)}, Tag: rng.Uint64N(4), Reach: rng.Uint64N(20)}
		limit := 1 + rng.IntN(10)
		var got, want []*Record
		v.tree.Ascend(q, func(r *Record) bool {
			got = append(got, r)
			return len(got) < limit
		})
		count, size := 0, 0
		for i, r := range v.records {
			if r == nil {
				continue
			}
			count++
			size += r.Bytes()
			if lower <= i && i < upper && slices.Contains(r.Tags[:], q.Tag) && r.Reach >= q.Reach && len(want) < limit {
				want = append(want, r)
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("step %d, %+v: got %v, want %v", step, q, got, want)
		}
		if v.tree.Len() != count || v.tree.Bytes() != size {
			t.Fatalf("step %d: %d records of %d bytes, want %d of %d", step, v.tree.Len(), v.tree.Bytes(), count, size)
		}
	}
}
