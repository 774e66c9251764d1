package check

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/check/checktest"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/scrub"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs/adapter"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestCheckAnotherShard: a store that came back to a replica set in another place may
// have the shard that it had before beside the one that belongs there now, which is
// counted, and is no damage; but it does not stand for the one that belongs there.
func TestCheckAnotherShard(t *testing.T) {
	f := checktest.NewCoded(t)
	for _, x := range []struct {
		name      string
		has       [3][]int // the shards that the members have
		misplaced uint64
		problems  []string // words in each
	}{
		{"as it should be", [3][]int{{1}, {2}, {3}}, 0, nil},
		{"an earlier shard, too", [3][]int{{1}, {1, 2}, {3}}, 1, nil},
		{"a later shard, too", [3][]int{{1, 3}, {2}, {3}}, 1, nil},
		{"all of them", [3][]int{{1, 2, 3}, {1, 2, 3}, {1, 2, 3}}, 6, nil},
		{"an earlier one only", [3][]int{{1}, {1}, {3}}, 1, []string{"disk 7 has no copy"}},
		{"a later one only", [3][]int{{1}, {3}, {3}}, 1, []string{"disk 7 has no copy"}},
	} {
		t.Run(x.name, func(t *testing.T) {
			sum, said := checked(t, f, holding(f, x.has))
			// That the shard which belongs there can't be read is said as well.
			said = slices.DeleteFunc(said, func(s string) bool { return strings.Contains(s, "unreadable shard") })
			if len(said) != len(x.problems) {
				t.Errorf("problems: %q", said)
			}
			for i, words := range x.problems {
				if i < len(said) && !strings.Contains(said[i], words) {
					t.Errorf("%q does not say %q", said[i], words)
				}
			}
			if sum.Copies != 3 || sum.Misplaced != x.misplaced || sum.Unused != 0 {
				t.Errorf("%+v, want 3 copies and %d misplaced", sum, x.misplaced)
			}
		})
	}
}

// TestCoded: a check of the data finds shards that are damaged, not there, or of
// another content, each of which checksums alone would not.
func TestCoded(t *testing.T) {
	f := checktest.NewCoded(t)
	held, m := holding(f, [3][]int{{1}, {2}, {3}}), f.Members
	for _, k := range []struct {
		name   string
		stores alteredStores
		want   string
	}{
		{"all is well", alteredStores{held, nil, nil, nil}, ""},
		{"one away", alteredStores{held, m[:1], nil, nil}, ""},
		{"two away", alteredStores{held, m[:2], nil, nil}, ""},
		{"one damaged", alteredStores{held, nil, m[:1], nil}, "unreadable shard"},
		{"two damaged", alteredStores{held, nil, m[:2], nil}, "only 1 of the 2"},
		{"one of another content", alteredStores{held, nil, nil, m[1:2]}, "shards are inconsistent"},
		{"a parity shard of another content", alteredStores{held, nil, nil, m[2:]}, "shards are inconsistent"},
		{"one away, one of another content", alteredStores{held, m[:1], nil, m[1:2]}, "decode to data with checksum"},
	} {
		_, problems := checked(t, f, k.stores)
		said := strings.Join(problems, "; ")
		if k.want == "" && said != "" || !strings.Contains(said, k.want) {
			t.Errorf("%s: %q", k.name, said)
		}
	}
}

// TestWantCoded: what a store should have of a coded blob is one shard.
func TestWantCoded(t *testing.T) {
	f := checktest.NewCoded(t)
	for i, store := range f.Members {
		w, ok := adapter.Want(f.View, 1, store, f.Blob)
		if !ok || !w.Coded || w.Key != f.Key(i+1) || w.Len != f.Code.ShardLen(uint32(len(f.Data))) {
			t.Errorf("store %d: %+v, %v", store, w, ok)
		}
	}
	if _, ok := adapter.Want(f.View, 1, 6, f.Blob); ok {
		t.Error("a store that is no member should have something")
	}
}

// slowStores are stores whose listings take longer than the interval between progress reports.
type slowStores struct{ heldCopies }

func (s slowStores) List(ctx context.Context, id cluster.StoreID, g cluster.GroupID, after cluster.BlobKey, n int) ([]segment.Info, error) {
	time.Sleep(2 * progressEvery)
	return s.heldCopies.List(ctx, id, g, after, n)
}

// slowReader is the same for the scans of a state machine.
type slowReader struct{ fsm.Reader }

func (r slowReader) Ascend(lower, upper []byte, fn func(key, value []byte) bool) {
	time.Sleep(2 * progressEvery)
	r.Reader.Ascend(lower, upper, fn)
}

// TestProgress checks that a slow check reports its stages, and the copies that it has compared.
func TestProgress(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := checktest.NewCoded(t)
		var said strings.Builder
		c := New(Request{}, slowStores{holding(f, [3][]int{{1}, {2}, {3}})}, func(e Event) { said.WriteString(e.Progress) })
		v := Volume{ID: 1, Name: "main", At: volume.View{Reader: slowReader{f.View.Reader}}}
		if err := c.Volume(t.Context(), v); err != nil {
			t.Fatal(err)
		}
		for _, want := range []string{"inodes (stage 1 of 6)", "quotas (stage 6 of 6)", "checked 0 copies of its 1 blobs"} {
			if !strings.Contains(said.String(), want) {
				t.Errorf("no report says %q", want)
			}
		}
	})
}

// checked checks the volume and its data, and returns the problems.
func checked(t *testing.T, f *checktest.Coded, stores Stores) (sum Summary, problems []string) {
	t.Helper()
	c := New(Request{Data: true}, stores, func(e Event) {
		if e.Problem != "" {
			problems = append(problems, e.Problem)
		}
	})
	v := Volume{ID: 1, Name: "main", At: f.View, Fresh: func() (volume.View, error) { return f.View, nil }}
	if err := c.Volume(t.Context(), v); err != nil {
		t.Fatal(err)
	}
	return c.Summary(), problems
}

// alteredStores are stores of which some are away, damaged, or have something
// else with checksums that are right.
type alteredStores struct {
	heldCopies
	away, bad, other []cluster.StoreID
}

func (s alteredStores) Reachable(id cluster.StoreID) bool { return !slices.Contains(s.away, id) }

func (s alteredStores) Fetch(ctx context.Context, id cluster.StoreID, key cluster.BlobKey, dst []byte) error {
	if slices.Contains(s.bad, id) {
		return cluster.ECORRUPT
	}
	err := s.heldCopies.Fetch(ctx, id, key, dst)
	if slices.Contains(s.other, id) {
		dst[17] ^= 1
	}
	return err
}

// heldCopies are stores in memory.
type heldCopies map[cluster.StoreID]map[cluster.BlobKey][]byte

// holding returns stores of which each has some of the shards, counted from 1.
func holding(f *checktest.Coded, has [3][]int) heldCopies {
	held := heldCopies{}
	for i, store := range f.Members {
		held[store] = map[cluster.BlobKey][]byte{}
		for _, shard := range has[i] {
			held[store][f.Key(shard)] = slices.Concat(f.Shards[shard-1].Data...)
		}
	}
	return held
}

func (h heldCopies) All() []cluster.StoreID { return slices.Collect(maps.Keys(h)) }

func (h heldCopies) Reachable(id cluster.StoreID) bool { return h[id] != nil }

func (h heldCopies) Lost(error) bool { return false }

func (h heldCopies) List(_ context.Context, id cluster.StoreID, _ cluster.GroupID, after cluster.BlobKey, n int) (infos []segment.Info, err error) {
	for _, key := range slices.SortedFunc(maps.Keys(h[id]), scrub.Compare) {
		if scrub.Compare(key, after) > 0 && len(infos) < n {
			data := h[id][key]
			infos = append(infos, segment.Info{Key: key, Len: uint32(len(data)), CRC: checksum.Sum(data)})
		}
	}
	return infos, nil
}

func (h heldCopies) Read(_ context.Context, id cluster.StoreID, key cluster.BlobKey, n uint32) error {
	return h.Fetch(context.Background(), id, key, make([]byte, n))
}

func (h heldCopies) Fetch(_ context.Context, id cluster.StoreID, key cluster.BlobKey, dst []byte) error {
	if data := h[id][key]; copy(dst, data) != len(dst) || len(data) == 0 {
		return fmt.Errorf("store %d has no %v: %w", id, key, cluster.ENOENT)
	}
	return nil
}
