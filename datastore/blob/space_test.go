package blob

import (
	"bytes"
	"errors"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
)

func TestMarks(t *testing.T) {
	const gib = 1 << 30
	for _, tc := range []struct {
		what         string
		m            Marks
		free         uint64
		data, upkeep bool // full for them
	}{
		{"empty", Marks{90, 95}, 100 * gib, false, false},
		{"below both", Marks{90, 95}, 10 * gib, false, false},
		{"at the first", Marks{90, 95}, 10*gib - 1, true, false},
		{"before the second", Marks{90, 95}, 5 * gib, true, false},
		{"beyond both", Marks{90, 95}, 5*gib - 1, true, true},
		{"no marks", Marks{100, 100}, cluster.MaxBlob, false, false},
		{"no room for a blob", Marks{100, 100}, cluster.MaxBlob - 1, true, true},
	} {
		u := segment.Usage{Capacity: 100 * gib, Free: tc.free}
		if d, k := tc.m.Full(u, false), tc.m.Full(u, true); d != tc.data || k != tc.upkeep {
			t.Errorf("%s: full for data: %v, for upkeep: %v", tc.what, d, k)
		}
	}
}

// A store that is closed or rebuilding its index reports no usage. ENOSPC would reach
// the application, whereas EDISK makes placement use the other stores.
func TestUnavailableStoreIsNotFull(t *testing.T) {
	s, err := segment.Open("/disk", segment.Options{FS: vfs.NewMem(), SegmentSize: 8 << 20, Manual: true})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	srv, data := NewServer(nil), []byte("data")
	srv.Marks(Marks{Data: 90, Upkeep: 95})
	_, err = srv.put(t.Context(), s, cluster.BlobKey{Group: 1, Blob: 1}, segment.Meta{}, checksum.Sums(nil).Append(data), false, data)
	if !errors.Is(err, cluster.EDISK) {
		t.Errorf("got %v, want EDISK", err)
	}
}

// TestFullStore fills a store up to its marks, here and over the network: what
// clients write ends at the first, upkeep and pulls at the second, and deletes
// at neither.
func TestFullStore(t *testing.T) {
	const capacity, segmentSize = 256 << 20, 8 << 20
	for _, name := range []string{"remote", "local"} {
		t.Run(name, func(t *testing.T) {
			s, err := segment.Open("/disk", segment.Options{FS: vfs.NewMem(), SegmentSize: segmentSize, Capacity: capacity, Manual: true})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			other, err := segment.Open("/disk", segment.Options{FS: vfs.NewMem(), SegmentSize: segmentSize, Manual: true})
			if err != nil {
				t.Fatal(err)
			}
			defer other.Close()
			srv := NewServer(nil)
			srv.Add(1, s)
			srv.Add(2, other)
			srv.Marks(Marks{Data: 50, Upkeep: 75})
			ep, err := peer.Listen(peer.Config{Self: "node", Listen: "127.0.0.1:0"})
			if err != nil {
				t.Fatal(err)
			}
			defer ep.Close()
			ep.Handle(peer.ServiceBlob, srv.Handle)
			addr := ep.Addr().String()
			here := NewClient(OverPeer(ep), srv)
			srv.Pulls(here, PullLimits{})
			c := here
			if name == "remote" {
				c = NewClient(OverPeer(ep), NewServer(nil))
			}
			data := [][]byte{bytes.Repeat([]byte{7}, cluster.MaxBlob)}
			sums := checksum.Sums(nil).Append(data...)
			next := uint32(0)
			full := func() uint64 { return 100 - s.Usage().Free*100/capacity }
			// fill puts until there is no room, and returns how full the store is.
			fill := func(put func(k cluster.BlobKey) error) uint64 {
				for {
					next++
					if err := put(key(next)); errors.Is(err, cluster.ENOSPC) {
						return full()
					} else if err != nil {
						t.Fatal(err)
					}
				}
			}
			within := func(what string, got, want uint64) {
				t.Helper()
				if got+5 < want || got > want+5 {
					t.Errorf("%s end at %d %%, want %d %%", what, got, want)
				}
			}
			client := func(k cluster.BlobKey) error {
				_, err := c.Put(bg, addr, 1, k, PutOptions{}, sums, data)
				return err
			}
			within("clients' puts", fill(client), 50)
			within("pulls", fill(func(k cluster.BlobKey) error {
				if err := other.Put(bg, k, segment.Meta{}, sums, data...); err != nil {
					return err
				}
				defer func() { _ = other.Delete(bg, []cluster.BlobKey{k}) }()
				q := &PullRequest{Key: k, Len: cluster.MaxBlob, CRC: sums.Whole(cluster.MaxBlob), Sources: []Source{{2, addr}}}
				if full() > 60 {
					return cluster.ENOSPC // the rest is for the next
				}
				_, err := c.Pull(bg, addr, 1, q)
				return err
			}), 65)
			within("upkeep's puts", fill(func(k cluster.BlobKey) error {
				_, err := c.Put(bg, addr, 1, k, PutOptions{Upkeep: true}, sums, data)
				return err
			}), 75)
			if _, err := c.Pull(bg, addr, 1, &PullRequest{Key: key(1 << 20), Len: 1, Sources: []Source{{2, addr}}}); !errors.Is(err, cluster.ENOSPC) {
				t.Errorf("a pull beyond the mark: %v", err)
			}
			var keys []cluster.BlobKey
			for i := uint32(1); i < next; i++ {
				keys = append(keys, key(i))
			}
			if err := c.Delete(bg, addr, 1, 4, keys); err != nil {
				t.Fatalf("deleting from a full store: %v", err)
			}
			if _, err := s.Reclaim(); err != nil {
				t.Fatal(err)
			}
			if err := client(key(next)); err != nil {
				t.Errorf("after the deletes: %v", err)
			}
			// A store that failed says so, and not that it is full.
			s.Retire("test")
			if err := client(key(next + 1)); !errors.Is(err, cluster.EDISK) {
				t.Errorf("a store that failed: %v", err)
			}
		})
	}
}
