package adapter

import (
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/datastore/segment"
)

func (s *site) repairStores() RepairStores {
	return RepairStores{
		Blobs: s.blobs, Group: testGroup,
		Up:       func(id cluster.StoreID) bool { return !s.down[id] },
		Readable: func(cluster.StoreID) bool { return false },
	}
}

func (s *site) meta(id cluster.StoreID, key cluster.BlobKey) segment.Meta {
	s.Helper()
	info, err := s.node(id).store.Stat(key)
	s.succeed(err)
	return info.Meta
}

// TestRepairViewSets checks above all that a set with blobs never seems unused, because repair copies nothing for such a set.
func TestRepairViewSets(t *testing.T) {
	s := newSite(t, 0)
	counted, empty := s.copiesSet(3, 4), s.set(volume.ReplicaSet{Members: storeIDs{1, 2, 3}, Copies: 3, Code: testCode, Disk: cluster.HDD})
	s.add(s.open, 1)
	b := s.add(counted, 3)
	s.do(volume.CountSets{Sets: []cluster.ReplicaSetID{counted.ID}})
	counted = s.freeze(counted)
	want := []repair.Set{
		{ID: s.open.ID, Epoch: s.open.Epoch, Members: storeIDs{1, 2}, Copies: 2, State: repair.Writable, Used: true},
		{ID: counted.ID, Epoch: counted.Epoch, Members: storeIDs{3, 4}, Copies: 2, State: repair.ReadOnly, Used: true},
		{ID: empty.ID, Epoch: empty.Epoch, Members: storeIDs{1, 2, 3}, Copies: 3, State: repair.Writable, Code: testCode, Disk: cluster.HDD},
	}
	s.equal("the samples", s.Samples(), want)
	want[1].Blobs, want[1].Bytes, want[1].Counted = 3, uint64(b[0].Len+b[1].Len+b[2].Len), true
	s.equal("the sets", s.Sets(), want)
	for i, record := range []volume.ReplicaSet{s.open, counted, empty} {
		s.equal("the record", SetRecord(want[i]), record)
	}
	for _, set := range want {
		blobs, bytes, counted := Resizer{View: s.view}.Size(set.ID)
		s.equal("the size", []any{blobs, bytes, counted}, []any{set.Blobs, set.Bytes, set.Counted})
	}
}

// TestRepairViewSeesNewSet lets blobs pass to a new set while the sets are read. That set must not seem unused.
func TestRepairViewSeesNewSet(t *testing.T) {
	s := newSite(t, 0)
	s.add(s.open, 2)
	s.do(volume.CountSets{Sets: []cluster.ReplicaSetID{s.open.ID}})
	transfer := func() { s.do(volume.TransferBlobs{From: s.open.ID, Limit: slotSize}) }
	sets := RepairView(func() volume.View { return volume.View{Reader: racingReader{s.Reader(), &transfer}} }).Sets()
	if len(sets) != 2 || !sets[1].Used || !sets[1].Counted || !sets[1].Closed || sets[1].Blobs != 2 {
		t.Errorf("got %+v", sets)
	}
}

func TestRepairViewBlobs(t *testing.T) {
	s := newSite(t, 0)
	b, coded := s.add(s.open, 5), s.codedSet(1, 2, 3)
	form := s.recode(b[2], coded)
	s.equal("a page", s.Blobs(s.open.ID, b[0].ID, 2), []repair.Blob{b[1].Blob, b[3].Blob})
	s.equal("the last page", s.Blobs(s.open.ID, b[3].ID, 2), []repair.Blob{b[4].Blob})
	s.equal("a recoded blob", s.Blobs(coded.ID, 0, 2), []repair.Blob{form.Blob})
}

func TestRepairList(t *testing.T) {
	s := newSite(t, 2)
	coded := s.move(s.move(s.codedSet(1, 2, 3), 1, 2, 3), 1, 2, 3) // its epoch differs from its id
	b, shards := s.add(s.open, 2), s.add(coded, 2)
	copies, err := s.repairStores().List(t.Context(), 2, cluster.BlobKey{Blob: b[0].ID}, 2)
	s.succeed(err)
	info, err := s.node(2).store.Stat(shards[0].key(2))
	s.succeed(err)
	s.equal("the listing", copies, []repair.Copy{
		{Blob: b[1].Blob, Set: s.open.ID, Epoch: s.open.Epoch},
		{ID: shards[0].ID, Len: info.Len, CRC: info.CRC, Shard: 2, Set: coded.ID, Epoch: coded.Epoch},
	})
	if _, err := s.repairStores().List(t.Context(), 9, cluster.BlobKey{}, 2); err == nil {
		t.Error("an unreachable store seems empty")
	}
}

// TestReserve checks that each field of a move reaches its target.
func TestReserve(t *testing.T) {
	s := newSite(t, 2)
	s.node(2).Marks(blob.Marks{Data: 50, Upkeep: 90})
	stores := s.repairStores()
	reserve := func(set cluster.ReplicaSetID, m repair.Move, bytes uint64, want bool, wantErr error) {
		t.Helper()
		m.Set.ID, m.From, m.To = set, 1, 2
		if granted, err := stores.Reserve(t.Context(), &m, bytes); granted != want || !errors.Is(err, wantErr) {
			t.Errorf("got %v and %v, want %v and %v", granted, err, want, wantErr)
		}
	}
	const large = testCapacity * 6 / 10
	reserve(1, repair.Move{}, large, false, cluster.ENOSPC)
	reserve(1, repair.Move{AboveMark: true, KeepFree: large}, large, false, cluster.ENOSPC)
	reserve(1, repair.Move{AboveMark: true}, large, true, nil)
	reserve(2, repair.Move{AboveMark: true}, 1, true, nil)
	reserve(3, repair.Move{AboveMark: true}, 1, false, nil)
	s.succeed(stores.Release(t.Context(), &repair.Move{Set: repair.Set{ID: 1}, From: 1, To: 2}))
	reserve(3, repair.Move{AboveMark: true}, 1, true, nil)
	reserve(4, repair.Move{Endangered: true}, 1, true, nil)
}

// TestPull copies a blob of the stores 1 and 2 to store 3. The new copy must have the move's epoch, which protects it from the collector.
func TestPull(t *testing.T) {
	s := newSite(t, 3)
	for name, c := range map[string]struct {
		prepare      func(b sample)
		down, failed storeIDs // a failed store is down, but readable
		copied       bool
		want         error
	}{
		"an empty target":           {copied: true},
		"a damaged first source":    {prepare: func(b sample) { s.damage(1, b.data) }, copied: true},
		"a copy of an earlier move": {prepare: func(b sample) { s.put(3, b.key(0), s.open, b.data) }, copied: true},
		"other contents":            {prepare: func(b sample) { s.put(3, b.key(0), volume.ReplicaSet{ID: 1, Epoch: 9}, b.data[1:]) }, copied: true},
		"all sources are down":      {down: storeIDs{1, 2}, want: cluster.EAGAIN},
		"all sources have failed":   {failed: storeIDs{1, 2}, copied: true},
		"only a failed one has it":  {prepare: func(b sample) { s.remove(1, b.key(0)) }, failed: storeIDs{2}, copied: true},
		"only a down one has it":    {prepare: func(b sample) { s.remove(1, b.key(0)) }, down: storeIDs{2}, want: cluster.ENOBLOB},
		"a failed one is damaged": {prepare: func(b sample) {
			s.remove(1, b.key(0))
			s.damage(2, b.data)
		}, failed: storeIDs{2}, want: cluster.ENOBLOB},
	} {
		b, stores, readable := s.add(s.open, 1)[0], s.repairStores(), map[cluster.StoreID]bool{}
		if c.prepare != nil {
			c.prepare(b)
		}
		clear(s.down)
		for _, id := range c.down {
			s.down[id] = true
		}
		for _, id := range c.failed {
			s.down[id], readable[id] = true, true
		}
		if len(c.failed) > 0 || c.want == cluster.EAGAIN {
			stores.Readable = func(id cluster.StoreID) bool { return readable[id] }
		}
		set := RepairSet(s.open, true)
		set.Epoch = 9
		copied, err := stores.Pull(t.Context(), 3, b.Blob, set, storeIDs{1, 2})
		if copied != c.copied || !errors.Is(err, c.want) {
			t.Errorf("%s: got %v and %v, want %v and %v", name, copied, err, c.copied, c.want)
		}
		if err != nil {
			continue
		}
		s.equal(name+": the target has the blob", s.holds(3, b.key(0), b.data), true)
		s.equal(name, s.meta(3, b.key(0)), segment.Meta{Set: set.ID, Epoch: 9})
		if copied, err := stores.Pull(t.Context(), 3, b.Blob, set, storeIDs{1, 2}); copied || err != nil {
			t.Errorf("%s: the repeated pull returns %v and %v", name, copied, err)
		}
	}
}

// TestPullShard rebuilds the second shard on store 4, which may have something else under its key.
func TestPullShard(t *testing.T) {
	s := newSite(t, 4)
	coded := s.codedSet(1, 2, 3)
	set := RepairSet(coded, true)
	set.Epoch = 9
	b := s.add(coded, 3)
	s.put(4, b[1].key(2), coded, s.shard(b[1], 2))
	s.put(4, b[2].key(2), coded, []byte("a blob of a lost history"))
	for i, name := range []string{"an empty target", "a shard of an earlier move", "other contents"} {
		for _, want := range []bool{true, false} {
			if copied, err := s.repairStores().PullShard(t.Context(), 4, b[i].Blob, set, 2, storeIDs{1, 0, 3}); copied != want || err != nil {
				t.Errorf("%s: got %v and %v, want %v", name, copied, err, want)
			}
		}
		s.equal(name+": the target has the shard", s.holds(4, b[i].key(2), s.shard(b[i], 2)), true)
		s.equal(name, s.meta(4, b[i].key(2)), segment.Meta{Set: set.ID, Epoch: 9})
	}
}

// TestOnlyForeignShardIsDeleted checks that a shard of the right length stays, because it may be the last good one.
func TestOnlyForeignShardIsDeleted(t *testing.T) {
	s := newSite(t, 1)
	b := s.add(s.codedSet(1, 2, 3), 1)[0]
	addr, _ := s.Addr(1)
	for _, key := range []cluster.BlobKey{b.key(1), b.key(2)} {
		s.succeed(s.repairStores().deleteForeignShard(t.Context(), addr, 1, &blob.ShardRequest{Key: key, Code: testCode, Len: b.Len}))
	}
	s.equal("the store's shards", s.stored(1), idsOf(b))
}
