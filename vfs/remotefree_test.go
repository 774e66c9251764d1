package vfs_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/vfs/tier"
)

// The remote stores each upload, but neither confirms nor deletes it.
func testTierFailedUploads(t *testing.T) {
	e := newTierEnv(t, 1)
	e.randomFile("f", 20_000, 20_000)
	e.bucket.SetFault(func(r objtest.Request) error {
		return map[objstore.Op]error{objstore.OpPut: objtest.ErrLostReply, objstore.OpDelete: objstore.ErrUnavailable}[r.Op]
	})
	for range 5 {
		if e.drain(2) == nil {
			t.Fatal("the upload succeeded")
		}
	}
	if keys := e.bucket.Keys(); len(keys) != 1 {
		t.Errorf("five attempts left %q, want one object", keys)
	}
	e.bucket.SetFault(nil)
	if e.must(e.drain(2)); len(e.bucket.Keys()) != 1 || e.mover.Moved.Load() != 1 {
		t.Errorf("the bucket has %q, want only the last upload", e.bucket.Keys())
	}
}

func testTierLockedObject(t *testing.T) {
	const blobs, size = 2 * tier.Parallel, 20_000
	e := newTierEnv(t, 1)
	f, _ := e.randomFile("f", blobs*size, size)
	e.must(e.drain(2))
	locked := e.bucket.Keys()[:1]
	e.bucket.SetFault(func(r objtest.Request) error { return map[string]error{locked[0]: objstore.ErrDenied}[r.Key] })
	e.must(e.Deallocate(req(), f, 0, blobs*size))
	if err := e.collect(); !errors.Is(err, objstore.ErrDenied) || !slices.Equal(e.bucket.Keys(), locked) {
		t.Errorf("got %v and the objects %q, want a refusal and only %q", err, e.bucket.Keys(), locked)
	}
	if queue := e.view().ObjectGarbage(1, 0, blobs); len(queue) != 1 {
		t.Errorf("%d objects are still queued, want 1", len(queue))
	}
	e.wantStored(0, 0)
}

func testTierVersions(t *testing.T) {
	const size = 20_000
	e := newTierEnv(t, 1)
	e.bucket.EnableVersioning()
	f, _ := e.randomFile("f", 3*size, size)
	e.must(e.drain(2))
	keys := e.bucket.Keys()
	wantVersions := func(want ...string) {
		t.Helper()
		if got, _, _ := e.bucket.Deleted(t.Context(), "", ""); !slices.Equal(got, want) {
			t.Errorf("%q have old versions, want %q", got, want)
		}
	}
	e.must(e.Deallocate(req(), f, 0, 3*size))
	e.wantStored(0, 0)
	wantVersions()

	// An earlier release left versions behind, and someone has deleted an object that is in use.
	e.randomFile("g", size, size)
	e.must(e.drain(2))
	used := e.bucket.Keys()[0]
	e.must(errors.Join(e.bucket.Delete(t.Context(), keys[0]), e.bucket.Delete(t.Context(), used)))
	e.must(e.collect())
	wantVersions(used)
	_, err := tier.Collector{Store: e.bucket, Prefix: e.mover.Prefix}.Purge(t.Context())
	e.must(err)
	wantVersions()
}
