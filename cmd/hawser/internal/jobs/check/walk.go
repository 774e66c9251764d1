package check

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/scrub"
	"github.com/hawserfs/hawser/datastore/segment"
)

// walkPage is how many blobs of a set or a store are looked up at a time.
const walkPage = 1000

// expected iterates over the blobs that a store should have, in id order, across all its replica
// sets.
type expected struct {
	at   volume.View
	sets []*setWalk
}

// A setWalk is the position of expected in one replica set.
type setWalk struct {
	set   cluster.ReplicaSetID
	ids   []cluster.BlobID // not yet visited
	after cluster.BlobID
	more  bool // more may follow ids
}

func newExpected(at volume.View, sets []volume.ReplicaSet) *expected {
	e := &expected{at: at}
	for _, s := range sets {
		e.sets = append(e.sets, &setWalk{set: s.ID, more: true})
	}
	return e
}

// next returns the next blob and its replica set.
func (e *expected) next() (cluster.BlobID, cluster.ReplicaSetID, bool) {
	var least *setWalk
	for _, s := range e.sets {
		if len(s.ids) == 0 && s.more {
			e.fill(s)
		}
		if len(s.ids) > 0 && (least == nil || s.ids[0] < least.ids[0]) {
			least = s
		}
	}
	if least == nil {
		return 0, 0, false
	}
	id := least.ids[0]
	least.ids = least.ids[1:]
	return id, least.set, true
}

func (e *expected) fill(s *setWalk) {
	e.at.SetBlobs(s.set, s.after, func(id cluster.BlobID) bool {
		s.ids = append(s.ids, id)
		return len(s.ids) < walkPage
	})
	s.more = len(s.ids) == walkPage
	if s.more {
		s.after = s.ids[len(s.ids)-1]
	}
}

// heldBlobs iterates over a store's copies of a volume's blobs.
type heldBlobs struct {
	list  func(after cluster.BlobKey, n int) ([]segment.Info, error)
	after cluster.BlobKey
	infos []segment.Info // not yet visited
	done  bool           // nothing follows infos
}

// find returns the store's copy with a key, and calls pass for each key that it skips.
// Successive calls must use ascending keys.
func (h *heldBlobs) find(key cluster.BlobKey, pass func(cluster.BlobKey)) (segment.Info, bool, error) {
	for {
		for len(h.infos) > 0 && scrub.Compare(h.infos[0].Key, key) < 0 {
			pass(h.infos[0].Key)
			h.infos = h.infos[1:]
		}
		if len(h.infos) > 0 {
			if h.infos[0].Key != key {
				return segment.Info{}, false, nil
			}
			info := h.infos[0]
			h.infos = h.infos[1:]
			return info, true, nil
		}
		if h.done {
			return segment.Info{}, false, nil
		}
		page, err := h.list(h.after, walkPage)
		if err != nil {
			return segment.Info{}, false, err
		}
		h.infos, h.done = page, len(page) < walkPage
		if len(page) > 0 {
			h.after = page[len(page)-1].Key
		}
	}
}
