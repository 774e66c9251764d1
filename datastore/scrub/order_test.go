package scrub

import (
	"context"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/segment"
)

// recording is a store that records the copies that are read.
type recording struct {
	onStore
	read []cluster.BlobKey
}

func (s *recording) Verify(ctx context.Context, key cluster.BlobKey) (segment.Info, error) {
	s.read = append(s.read, key)
	return s.onStore.Verify(ctx, key)
}

// TestPassReadsInDiskOrder writes more than two windows of copies, in another order than that of their keys.
// A pass must read each once and as it was written, despite a restart, and must end while writes continue.
func TestPassReadsInDiskOrder(t *testing.T) {
	w := newWorld(t, 1)
	var written []cluster.BlobKey
	for n := range uint32(2*pagesPerWindow + 50) {
		k := key(cluster.GroupID(1+n%2), 1000-n)
		w.store(1, k, []byte("data"))
		written = append(written, k)
	}
	store := &recording{onStore: onStore{w.stores[0]}}
	var s *Scrubber
	var r Result
	for step := uint32(0); !r.Done; step++ {
		if step%400 == 0 {
			s = w.scrubber(1, func(c *Config) { c.Store, c.Page = store, 1 })
		}
		var err error
		if r, err = s.advance(bg, r.Unread, r.After, func(cluster.BlobKey) bool { return false }); err != nil {
			t.Fatal(err)
		}
		if step%100 == 0 {
			w.store(1, key(5, step), []byte("later"))
		}
	}
	if !slices.Equal(store.read, written) {
		t.Errorf("the pass has read %v, want %v", store.read, written)
	}
}

// TestPassFindsWrongContent stores a copy whose own checksums are right, but differ from its record.
// Each pass must report it, and it must stay a problem throughout the second pass.
func TestPassFindsWrongContent(t *testing.T) {
	w := newWorld(t, 2)
	k := key(1, 1)
	w.put(k, 1, 2)
	w.drop(1, k)
	w.store(1, k, []byte("other"))
	runner := w.runner()
	for pass := range 2 {
		var r Result
		for !r.Done {
			var err error
			if r, err = runner.Advance(bg, r.Unread, r.After); err != nil {
				t.Fatal(err)
			}
			if (pass > 0 || r.Done) && !runner.troubled(k) {
				t.Fatalf("pass %d has no problem after %+v", pass, r)
			}
		}
	}
}
