package adapter

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/datastore/repair"
)

func TestCollectViewSets(t *testing.T) {
	s := newSite(t, 0)
	view := CollectView(s.view)
	coded, first, second, other := s.codedSet(1, 2, 3), s.copiesSet(3, 4), s.copiesSet(3, 4), s.copiesSet(4, 5)
	s.free(s.open, s.add(other, 1)...)
	s.equal("the unsettled sets at rest", view.Unsettled(), []cluster.ReplicaSetID(nil))
	before := view.SetChanges()
	first, second, other = s.freeze(first), s.freeze(second), s.freeze(other)
	if view.SetChanges() == before {
		t.Error("SetChanges misses a change of state")
	}
	want := []collect.Set{
		{ID: s.open.ID, Epoch: s.open.Epoch, Members: storeIDs{1, 2}},
		{ID: coded.ID, Epoch: coded.Epoch, Members: storeIDs{1, 2, 3}, Code: testCode},
		{ID: first.ID, Epoch: first.Epoch, Members: storeIDs{3, 4}},
		{ID: second.ID, Epoch: second.Epoch, Members: storeIDs{3, 4}},
		{ID: other.ID, Epoch: other.Epoch, Members: storeIDs{4, 5}},
	}
	s.equal("all sets", view.Sets(), want)
	s.equal("the distinct sets", view.DistinctSets(), want)
	s.equal("the sets with garbage", view.SetsWithGarbage(), want[4:])
	s.equal("the unsettled sets", view.Unsettled(), []cluster.ReplicaSetID{first.ID, second.ID, other.ID})
}

func TestCollectViewBlobs(t *testing.T) {
	s := newSite(t, 0)
	view, set := CollectView(s.view), s.copiesSet(3, 4)
	b := s.add(set, 8)
	s.equal("a page of blobs", view.Blobs(set.ID, b[1].ID, 3), idsOf(b[2:5]...))
	s.equal("the last page of blobs", view.Blobs(set.ID, b[5].ID, 3), idsOf(b[6:]...))
	var freed []collect.Freed
	for _, x := range b[:4] {
		freed = append(freed, collect.Freed{Blob: x.ID, Index: s.index + 1})
		s.free(s.open, x)
	}
	s.equal("a page of garbage", view.Garbage(set.ID, b[1].ID, 2), freed[1:3])
	s.equal("all garbage", view.Garbage(set.ID, 0, 10), freed)
	s.equal("a freed blob is deletable", view.Deletable(b[0].ID), true)
	s.equal("a live blob is deletable", view.Deletable(b[4].ID), false)
	s.equal("a blob in flight is deletable", view.Deletable(s.newSample().ID), false)
}

// TestHome checks the facts by which the collector deletes the copy of a live blob.
func TestHome(t *testing.T) {
	s := newSite(t, 0)
	set, coded := s.copiesSet(3, 4), s.codedSet(1, 2, 3)
	b := s.add(set, 5)
	live, stranded, lost, freed, recoded := b[0], b[1], b[2], b[3], b[4]
	form := s.recode(recoded, coded)
	s.free(s.open, freed)
	expect := func(what string, x sample, set volume.ReplicaSet, settled bool) {
		t.Helper()
		got, ok := CollectView(s.view).Home(x.ID)
		s.equal(what+" has a home", ok, true)
		s.equal(what, got, collect.Home{Members: set.Members, Code: set.Code, Len: x.Len, CRC: x.CRC, Settled: settled, Set: set.ID, Epoch: set.Epoch})
	}
	expect("a blob at rest", live, set, true)
	expect("a coded blob", form, coded, true)
	s.judge(repair.FateStranded, set, stranded, lost)
	s.judge(repair.FateLost, set, lost)
	set = s.freeze(set)
	expect("a moving blob", live, set, false)
	set = s.move(set, 3, 5)
	expect("a moved blob", live, set, true)
	for name, x := range map[string]sample{"stranded": stranded, "lost": lost, "freed": freed, "recoded": recoded, "unknown": s.newSample()} {
		if home, ok := CollectView(s.view).Home(x.ID); ok {
			t.Errorf("a %s blob has the home %+v", name, home)
		}
	}
	s.judge(repair.FateRescued, set, stranded)
	expect("a rescued blob", stranded, set, true)
}

// TestHasAndIntact checks that both compare a copy with its record, and that Intact also reads it.
func TestHasAndIntact(t *testing.T) {
	s := newSite(t, 3)
	b, coded := s.add(s.open, 2), s.add(s.codedSet(1, 2, 3), 2)
	good, bad, shardLen := b[0], b[1], testCode.ShardLen(coded[0].Len)
	s.damage(1, bad.data)
	s.damage(1, coded[1].data)
	for name, c := range map[string]struct {
		store       cluster.StoreID
		key         cluster.BlobKey
		length, crc uint32
		has, intact bool
	}{
		"a good copy":               {store: 1, key: good.key(0), length: good.Len, crc: good.CRC, has: true, intact: true},
		"a damaged copy":            {store: 1, key: bad.key(0), length: bad.Len, crc: bad.CRC, has: true},
		"its twin":                  {store: 2, key: bad.key(0), length: bad.Len, crc: bad.CRC, has: true, intact: true},
		"another length":            {store: 1, key: good.key(0), length: good.Len + 1, crc: good.CRC},
		"another checksum":          {store: 1, key: good.key(0), length: good.Len, crc: good.CRC + 1},
		"a missing copy":            {store: 3, key: good.key(0)},
		"an unreachable store":      {store: 9, key: good.key(0), length: good.Len, crc: good.CRC},
		"a good shard":              {store: 1, key: coded[0].key(1), length: shardLen, has: true, intact: true},
		"a shard of another length": {store: 1, key: coded[0].key(1), length: shardLen + 1},
		"another member's shard":    {store: 1, key: coded[0].key(2), length: shardLen},
		"a damaged shard":           {store: 1, key: coded[1].key(1), length: testCode.ShardLen(coded[1].Len), has: true},
	} {
		s.equal(name+": Has", s.blobs.Has(t.Context(), c.store, c.key, c.length, c.crc), c.has)
		s.equal(name+": Intact", s.blobs.Intact(t.Context(), c.store, c.key, c.length, c.crc), c.intact)
	}
}

// TestListAndDelete deletes batches of copies. DeleteMoved must skip the copy that was rewritten after the listing.
func TestListAndDelete(t *testing.T) {
	s, ctx := newSite(t, 2), t.Context()
	set := s.move(s.move(s.copiesSet(1, 2), 1, 2), 1, 2) // its epoch differs from its id
	b := s.add(set, 7)
	listed, err := s.blobs.List(ctx, 1, testGroup, b[0].key(0), 3)
	s.succeed(err)
	var want []collect.Copy
	for _, x := range b[1:4] {
		want = append(want, collect.Copy{Key: x.key(0), Set: set.ID, Epoch: set.Epoch, Len: x.Len, CRC: checksum.Sum(x.data)})
	}
	s.equal("the listing", listed, want)

	s.remove(1, b[2].key(0))
	s.put(1, b[2].key(0), s.freeze(set), b[2].data)
	s.succeed(s.blobs.DeleteMoved(ctx, 1, testGroup, listed))
	s.succeed(s.blobs.Delete(ctx, 1, testGroup, []cluster.BlobKey{b[4].key(0), b[6].key(0)}))
	s.equal("the remaining copies", s.stored(1), idsOf(b[0], b[2], b[5]))
	s.equal("the copies of the other store", s.stored(2), idsOf(b...))

	_, err = s.blobs.List(ctx, 9, testGroup, cluster.BlobKey{}, 3)
	for _, err := range []error{err, s.blobs.DeleteMoved(ctx, 9, testGroup, listed), s.blobs.Delete(ctx, 9, testGroup, []cluster.BlobKey{b[0].key(0)})} {
		if !errors.Is(err, cluster.EAGAIN) {
			t.Errorf("got %v from an unreachable store", err)
		}
	}
}

// TestDeleteMovedOfUnlikeCopies deletes a batch whose copies differ in their sets and epochs. Each must be compared
// with its own listing, so the copy that was rewritten with the set and epoch of another one stays.
func TestDeleteMovedOfUnlikeCopies(t *testing.T) {
	s, ctx := newSite(t, 2), t.Context()
	older := s.copiesSet(1, 2)
	b := s.add(older, 3)
	newer := s.move(older, 1, 2)
	rewrite := func(x sample) {
		s.remove(1, x.key(0))
		s.put(1, x.key(0), newer, x.data)
	}
	rewrite(b[0])
	s.add(s.copiesSet(1, 2), 1)
	listed, err := s.blobs.List(ctx, 1, testGroup, cluster.BlobKey{}, 10)
	s.succeed(err)

	rewrite(b[1])
	s.succeed(s.blobs.DeleteMoved(ctx, 1, testGroup, listed))
	s.equal("the remaining copies", s.stored(1), idsOf(b[1]))
}

// collectVolume and collectStores complete the adapters as the server does.
type collectVolume struct {
	CollectView
	site *site
}

func (collectVolume) Sync(context.Context) error { return nil }

func (v collectVolume) Applied() uint64 { return v.site.index }

func (v collectVolume) Collected(_ context.Context, set cluster.ReplicaSetID, blobs []cluster.BlobID) error {
	v.site.do(volume.Collected{Set: set, Blobs: blobs})
	return nil
}

type collectStores struct{ Blobs }

func (collectStores) All() []cluster.StoreID { return nil }

func (collectStores) Up(cluster.StoreID) bool { return true }

func (collectStores) Full(cluster.StoreID) bool { return false }

// TestCollectorOnRealStores searches a former member of a set, whose copies are in one batch. Each
// copy must stay that a move, a reader or a damaged blob may need.
func TestCollectorOnRealStores(t *testing.T) {
	s := newSite(t, 3)
	set, moving, member := s.copiesSet(1, 3), s.copiesSet(1, 2), s.copiesSet(2, 3)
	b := s.add(set, 6)
	damaged, lacking, stranded := b[0], b[2], b[4]
	copied, own := s.add(moving, 1)[0], s.add(member, 2)
	s.free(s.open, own[1])
	orphan, inFlight := s.newSample(), s.newSample()
	s.asWriter(volume.Touch{}, inFlight.ID.Counter())
	s.put(3, orphan.key(0), set, orphan.data)
	s.put(3, inFlight.key(0), set, inFlight.data)
	s.put(3, copied.key(0), s.freeze(moving), copied.data)
	s.judge(repair.FateStranded, set, stranded)
	set = s.move(set, 1, 2)
	for _, x := range b {
		s.put(2, x.key(0), set, x.data)
	}
	s.damage(1, damaged.data)
	s.damage(2, damaged.data)
	s.remove(2, lacking.key(0))

	stores := collectStores{s.blobs}
	c := collect.New(collect.Config{Group: testGroup, Volume: collectVolume{s.view, s}, Stores: stores, Inspector: stores, Parallel: 2})
	_, err := c.StepOrphans(t.Context(), 3)
	s.succeed(err)
	s.equal("after the search", s.stored(3), idsOf(damaged, lacking, stranded, copied, own[0], own[1], inFlight))

	for minutes := range 3 {
		_, err := c.StepGarbage(t.Context(), time.Unix(int64(60*minutes), 0))
		s.succeed(err)
	}
	s.equal("after the delete queues", s.stored(3), idsOf(damaged, lacking, stranded, copied, own[0], inFlight))
}

// TestCollectViewClosedSets checks the sets that the state machine describes as one group.
func TestCollectViewClosedSets(t *testing.T) {
	s := newSite(t, 0)
	view := CollectView(s.view)
	s.add(s.open, 3)
	s.do(volume.CountSets{Sets: []cluster.ReplicaSetID{s.open.ID}})
	var closed []cluster.ReplicaSetID
	for range 3 {
		result, err := volume.DecodeTransferResult(s.do(volume.TransferBlobs{From: s.open.ID, Limit: 1}))
		s.succeed(err)
		closed = append(closed, result.To)
	}
	s.equal("the number of distinct sets", len(view.DistinctSets()), 2)
	for _, id := range closed[1:] {
		set, _ := s.view().ReplicaSet(id)
		s.freeze(set)
	}
	s.equal("the unsettled sets", view.Unsettled(), closed[1:])
}
