package adapter

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/datastore/scrub"
)

// TestWant checks what each store should hold after a set has exchanged one member and gained another.
func TestWant(t *testing.T) {
	s := newSite(t, 0)
	set, coded := s.set(volume.ReplicaSet{Members: storeIDs{1, 2}, Copies: 3}), s.codedSet(3, 1, 2)
	b := s.add(set, 3)
	live, stranded, form := b[0], b[1], s.recode(b[2], coded)
	s.judge(repair.FateStranded, set, stranded)
	set = s.move(s.move(set, 1, 3), 1, 3, 4)
	for name, c := range map[string]struct {
		blob    sample
		holders storeIDs
		want    scrub.Want
	}{
		"live":     {live, storeIDs{1, 3, 4}, scrub.Want{Set: set.ID, Epoch: set.Epoch, Len: live.Len, CRC: live.CRC, Members: set.Members}},
		"stranded": {stranded, storeIDs{1}, scrub.Want{Set: set.ID, Epoch: set.Epoch, Len: stranded.Len, CRC: stranded.CRC, Members: storeIDs{1, 2}, Stranded: true}},
		"coded":    {form, coded.Members, scrub.Want{Set: coded.ID, Epoch: coded.Epoch, Len: testCode.ShardLen(form.Len), Members: coded.Members, Coded: true}},
		"recoded":  {blob: b[2]},
	} {
		for id := cluster.StoreID(1); id <= 5; id++ {
			i := slices.Index(c.holders, id)
			got, ok := Want(s.view(), testGroup, id, c.blob.ID)
			if ok != (i >= 0) {
				t.Errorf("store %d should hold the %s blob: %v", id, name, ok)
			}
			if i < 0 {
				continue
			}
			c.want.Key = c.blob.key(0)
			if c.want.Coded {
				c.want.Key.Shard = uint8(i + 1)
			}
			s.equal(name, got, c.want)
		}
	}
	for key, want := range map[cluster.BlobKey]bool{form.key(0): true, form.key(1): false, form.key(2): true, live.key(1): false, b[2].key(0): false} {
		if _, ok := WantKey(s.view(), 1, key); ok != want {
			t.Errorf("store 1 should hold %v: %v", key, ok)
		}
	}
}

// TestWantedPages compares the pages of a store with Want, while many blobs of its sets are not for it.
func TestWantedPages(t *testing.T) {
	s, random := newSite(t, 0), rand.New(rand.NewPCG(1, 2))
	sets := []volume.ReplicaSet{s.open, s.copiesSet(2, 3), s.copiesSet(3, 4), s.copiesSet(3, 4), s.codedSet(2, 1, 3)}
	var all []sample
	for range 80 {
		set := sets[random.IntN(len(sets))]
		all = append(all, s.add(set, 1+random.IntN(3))...)
		if set.ID == sets[2].ID || set.ID == sets[3].ID {
			s.judge(repair.FateStranded, set, all[max(len(all)-2, 0):]...)
		}
	}
	s.move(sets[2], 3, 1)
	s.move(sets[3], 1, 4)
	var want []scrub.Want
	for _, b := range all {
		if w, ok := Want(s.view(), testGroup, 1, b.ID); ok {
			want = append(want, w)
		}
	}
	for _, n := range []int{1, 2, 5, 1000} {
		var after cluster.BlobKey
		for i := range len(want) + 1 {
			page, err := WantedNow(s.Machine, testGroup, 1, after, n)
			s.succeed(err)
			expected := append([]scrub.Want(nil), want[i:min(i+n, len(want))]...)
			s.equal("WantedNow", page, expected)
			s.equal("Wanted", Wanted(s.view(), testGroup, 1, after, n), expected)
			if t.Failed() || len(page) == 0 {
				break
			}
			after = page[0].Key
		}
	}
	shard := want[slices.IndexFunc(want, func(w scrub.Want) bool { return w.Coded })]
	earlier := shard.Key
	earlier.Shard--
	s.equal("the page after an earlier shard", Wanted(s.view(), testGroup, 1, earlier, 1), []scrub.Want{shard})
}

// TestWantedReadsFewRecords checks that a page does not read the whole of a large set.
func TestWantedReadsFewRecords(t *testing.T) {
	const page = 5
	s := newSite(t, 0)
	sets := []volume.ReplicaSet{s.open, s.copiesSet(1, 3), s.copiesSet(1, 4)}
	for _, set := range sets {
		s.add(set, 50)
	}
	records := 0
	h := holdings{sets: s.view().SetsOn(1), lists: volume.View{Reader: countingReader{s.Reader(), &records}}, records: s.view()}
	if wants := h.wanted(testGroup, 1, cluster.BlobKey{}, page); len(wants) != page || records > page+1+len(sets) {
		t.Errorf("%d blobs cost %d records", len(wants), records)
	}
}

// TestWantedListsInSnapshot frees one blob and transfers the others after the snapshot. Those must be wanted in their new set.
func TestWantedListsInSnapshot(t *testing.T) {
	s := newSite(t, 0)
	b, elsewhere := s.add(s.open, 3), s.copiesSet(3, 4)
	s.do(volume.CountSets{Sets: []cluster.ReplicaSetID{s.open.ID}})
	snapshot := s.Snapshot()
	defer func() { s.succeed(snapshot.Close()) }()
	h := holdings{sets: s.view().SetsOn(1), lists: volume.View{Reader: snapshot}, records: s.view()}
	s.free(elsewhere, b[1])
	result, err := volume.DecodeTransferResult(s.do(volume.TransferBlobs{From: s.open.ID, Limit: slotSize}))
	s.succeed(err)
	wants := h.wanted(testGroup, 1, cluster.BlobKey{}, 10)
	if len(wants) != 2 || wants[0].Key != b[0].key(0) || wants[1].Key != b[2].key(0) || wants[1].Set != result.To {
		t.Errorf("got %+v", wants)
	}
}

func TestWantedOfClosedMachine(t *testing.T) {
	m, err := fsm.Open(fsm.Options{Dir: t.TempDir(), Core: volume.New()})
	if err != nil {
		t.Fatal(err)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	if wants, err := WantedNow(m, testGroup, 1, cluster.BlobKey{}, 1); !errors.Is(err, cluster.EAGAIN) {
		t.Errorf("got %v and %v, want EAGAIN", wants, err)
	}
}

// TestLocations checks that readers and the scrub look for a recoded blob under its stored id, and for
// a stranded blob on the former members of its set.
func TestLocations(t *testing.T) {
	s := newSite(t, 0)
	b, coded := s.add(s.open, 3), s.codedSet(1, 2, 3)
	live, stranded := s.recode(b[0], coded), s.recode(b[1], coded)
	s.judge(repair.FateStranded, coded, stranded)
	coded = s.move(coded, 1, 2, 4)
	for i, c := range []struct {
		form    sample
		members storeIDs
	}{{live, storeIDs{1, 2, 4}}, {stranded, storeIDs{1, 2, 3}}} {
		want := placement.Coded{Blob: c.form.ID, Len: c.form.Len, Code: testCode, Members: c.members}
		got, err := Location(s.view(), b[i].ID)
		s.succeed(err)
		s.equal("the location", got, want)
		got, crc, ok := ShardSource(s.view(), scrub.Want{Key: c.form.key(uint8(1 + 2*i)), Set: coded.ID})
		s.equal("the source", []any{got, crc, ok}, []any{want, c.form.CRC, true})
	}
	unknown := s.newSample()
	if _, err := Location(s.view(), unknown.ID); !errors.Is(err, cluster.ENOBLOB) {
		t.Errorf("got %v for an unknown blob", err)
	}
	for name, w := range map[string]scrub.Want{
		"an unknown blob":  {Key: unknown.key(1), Set: coded.ID},
		"another set":      {Key: live.key(1), Set: s.codedSet(2, 3, 4).ID},
		"no shard":         {Key: live.key(0), Set: coded.ID},
		"too high a shard": {Key: live.key(4), Set: coded.ID},
	} {
		if _, _, ok := ShardSource(s.view(), w); ok {
			t.Errorf("%s has a source", name)
		}
	}
}

// TestFileBlobs splits a blob's extent by a later blob, which also precedes it in the file.
func TestFileBlobs(t *testing.T) {
	s := newSite(t, 0)
	first, second := s.record(s.open, 1), s.newSample()
	s.commit(volume.CommitExtents{
		Ino: s.file(), Blobs: []volume.NewBlob{{ID: second.ID, Set: s.open.ID, Epoch: s.open.Epoch, Len: second.Len}},
		Extents: []volume.NewExtent{{Off: 0, Len: 10, Blob: second.ID}, {Off: slotSize + 100, Len: 10, Blob: second.ID}},
	})
	s.equal("the file's blobs", FileBlobs(s.view(), s.file()), idsOf(first, second))
}
