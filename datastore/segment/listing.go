package segment

import (
	"maps"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/idsum"
)

// keySums has the sum of the hashes of each group's keys in the index.
type keySums struct {
	mu sync.Mutex
	of map[cluster.GroupID]uint64
}

// A groupSum is one of the keySums, as a summary stores it.
type groupSum struct {
	Group cluster.GroupID
	Sum   uint64
}

func keyHash(k cluster.BlobKey) uint64 { return idsum.OfShard(idsum.Hash(uint64(k.Blob)), k.Shard) }

func (s *keySums) add(k cluster.BlobKey) { s.change(k.Group, keyHash(k)) }

func (s *keySums) remove(k cluster.BlobKey) { s.change(k.Group, -keyHash(k)) }

func (s *keySums) change(g cluster.GroupID, by uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.of == nil {
		s.of = map[cluster.GroupID]uint64{}
	}
	s.of[g] += by
	if s.of[g] == 0 {
		delete(s.of, g)
	}
}

func (s *keySums) list() (sums []groupSum) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range slices.Sorted(maps.Keys(s.of)) {
		sums = append(sums, groupSum{Group: g, Sum: s.of[g]})
	}
	return sums
}

func (s *keySums) reset(sums []groupSum) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.of = map[cluster.GroupID]uint64{}
	for _, x := range sums {
		s.of[x.Group] = x.Sum
	}
}

// KeySum returns the sum of the hashes of a group's keys, without reading the index.
func (s *Store) KeySum(g cluster.GroupID) (uint64, error) {
	if err := s.enter(); err != nil {
		return 0, err
	}
	defer s.leave()
	s.keySums.mu.Lock()
	defer s.keySums.mu.Unlock()
	return s.keySums.of[g], nil
}

// A Place orders the records of a store as they lie in its log. No record has the place 0.
type Place uint64

// Places calls fn for each blob with a key above after, in key order, until fn returns false. The
// store cannot close meanwhile.
func (s *Store) Places(after cluster.BlobKey, fn func(cluster.BlobKey, Place) bool) error {
	if err := s.enter(); err != nil {
		return err
	}
	defer s.leave()
	k := blobKey(after)
	return s.ascend(append(k[:], 0), nil, func(i Info, loc location) bool {
		return fn(i.Key, Place(loc.seg)<<32|Place(loc.off/Align))
	})
}
