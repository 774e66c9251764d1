package collect

import (
	"context"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// shards is a volume with one coded blob, and stores with shards of it.
type shards struct {
	*fake
	home Home
	have map[cluster.StoreID][]uint8
}

func (s *shards) Home(cluster.BlobID) (Home, bool) { return s.home, true }

func (s *shards) List(_ context.Context, at cluster.StoreID, g cluster.GroupID, _ cluster.BlobKey, _ int) (copies []Copy, err error) {
	for _, n := range s.have[at] {
		copies = append(copies, Copy{Key: cluster.BlobKey{Group: g, Blob: id(1), Shard: n}, Len: s.home.Code.ShardLen(s.home.Len), CRC: uint32(n)})
	}
	return copies, nil
}

func (s *shards) Has(_ context.Context, at cluster.StoreID, key cluster.BlobKey, length, crc uint32) bool {
	return slices.Contains(s.have[at], key.Shard) && length == s.home.Code.ShardLen(s.home.Len) && crc == 0
}

func (s *shards) DeleteMoved(_ context.Context, at cluster.StoreID, _ cluster.GroupID, copies []Copy) error {
	for _, x := range copies {
		s.have[at] = slices.DeleteFunc(s.have[at], func(n uint8) bool { return n == x.Key.Shard })
	}
	return nil
}

// TestMovedShards: a shard goes from a store that is no member any more, or is one
// for another shard, once every member has its own.
func TestMovedShards(t *testing.T) {
	for name, tc := range map[string]struct {
		have map[cluster.StoreID][]uint8
		home func(h *Home)
		left []uint8 // on store 4
	}{
		"a member was exchanged":            {have: map[cluster.StoreID][]uint8{1: {1}, 2: {2}, 3: {3}, 4: {2}}},
		"a member has that of another, too": {have: map[cluster.StoreID][]uint8{1: {1}, 2: {2}, 4: {2, 3}}, home: func(h *Home) { h.Members[2] = 4 }, left: []uint8{3}},
		"a member lacks its shard":          {have: map[cluster.StoreID][]uint8{1: {1}, 2: {2}, 3: {1}, 4: {3}}, left: []uint8{3}},
		"a store may be being filled":       {have: map[cluster.StoreID][]uint8{1: {1}, 2: {2}, 3: {3}, 4: {2}}, home: func(h *Home) { h.Settled = false }, left: []uint8{2}},
	} {
		s := &shards{fake: newFake(), have: tc.have, home: Home{Members: []cluster.StoreID{1, 2, 3}, Code: cluster.Code{K: 2, M: 1}, Len: 100_000, CRC: 5, Settled: true}}
		if tc.home != nil {
			tc.home(&s.home)
		}
		s.low = 100
		s.records[id(1)] = true
		c := newCollector(Config{Group: 3, Volume: s, Stores: s})
		if _, err := c.StepOrphans(bg, 4); err != nil {
			t.Fatal(err)
		}
		if got := s.have[4]; !slices.Equal(got, tc.left) {
			t.Errorf("%s: shards %v are left, want %v", name, got, tc.left)
		}
	}
}
