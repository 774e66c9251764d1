package importer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/vfs/tier"
)

func (f *fixture) blobAt(name string, off uint64) (id cluster.BlobID) {
	f.View().Extents(f.ino(name), off, off+1, func(e *volume.Extent) bool {
		id = e.Blob
		return false
	})
	return id
}

func (f *fixture) read(id cluster.BlobID, off uint32, dst []byte) error {
	r := tier.Reader{Open: func(cluster.RemoteID) (objstore.Store, error) { return f.bucket, nil }}
	return r.Read(f.t.Context(), f.View(), 1, id, off, dst)
}

func (f *fixture) corrupt(name string) {
	f.bucket.SetFault(func(r objtest.Request) error {
		if r.Key == "p/"+name {
			return objtest.ErrCorrupt
		}
		return nil
	})
}

func TestVerify(t *testing.T) {
	f := newFixture(t, "d/small=1", "empty")
	data, got := make([]byte, cluster.MaxBlob+volume.ObjectChunk+50), make([]byte, 100)
	rand.NewChaCha8([32]byte{}).Read(data)
	f.bucket.Set("p/big", data)
	f.spec.Verify = true
	f.begin()
	f.corrupt("big")
	if err := f.attempt(); !errors.Is(err, tier.ErrETag) || f.reported == nil || !strings.Contains(f.reported.Error(), "p/big") {
		t.Fatalf("got %v and the report %v, want a mismatch of p/big", err, f.reported)
	}
	tail := f.blobAt("big", cluster.MaxBlob)
	if err := f.read(tail, 0, got); !errors.Is(err, cluster.EIO) {
		t.Errorf("read after a mismatch: got %v, want EIO", err)
	}

	f.corrupt("d/small") // the retry must not read it again
	if err := f.attempt(); err != nil || f.record().Verified != f.record().Bytes {
		t.Fatalf("got %v, %+v", err, f.record().Counts)
	}
	if err := f.read(tail, volume.ObjectChunk-50, got); err != nil || !bytes.HasSuffix(data, got) {
		t.Errorf("read of verified data: %x, %v", got, err)
	}
	f.corrupt("big")
	if err := f.read(tail, 0, got); !errors.Is(err, tier.ErrChecksum) {
		t.Errorf("read of wrong bytes: got %v, want a checksum error", err)
	}
}

// A transfersOnly store refuses reads that have no budget for retries.
type transfersOnly struct{ *objtest.Fake }

func (s transfersOnly) Read(ctx context.Context, key, etag string, off int64, p []byte) error {
	if objstore.TransferOf(ctx) == nil {
		return objstore.ErrDenied
	}
	return s.Fake.Read(ctx, key, etag, off, p)
}

// TestVerificationResumesAfterAnOutage fails the second read of an object. The attempt must report
// that, and the next one must record the right checksums without reading the first blob again.
func TestVerificationResumesAfterAnOutage(t *testing.T) {
	f := newFixture(t)
	data := make([]byte, cluster.MaxBlob+100)
	rand.NewChaCha8([32]byte{}).Read(data)
	f.bucket.Set("p/big", data)
	f.store, f.spec.Verify = transfersOnly{f.bucket}, true
	f.bucket.SetFault(func(r objtest.Request) error {
		if r.Op == objstore.OpRead && f.bucket.Count(objstore.OpRead) == 2 {
			return objstore.ErrUnavailable
		}
		return nil
	})
	f.begin()
	if err := f.attempt(); !errors.Is(err, objstore.ErrUnavailable) {
		t.Fatalf("got %v, want the outage", err)
	}
	if err := f.attempt(); err != nil || f.bucket.Count(objstore.OpRead) != 3 || f.record().Verified != uint64(len(data)) {
		t.Errorf("got %v after %d reads, and %+v", err, f.bucket.Count(objstore.OpRead), f.record().Counts)
	}
	for _, off := range []uint64{0, cluster.MaxBlob} {
		if err := f.read(f.blobAt("big", off), 0, make([]byte, 100)); err != nil {
			t.Errorf("read at %d: %v", off, err)
		}
	}
}

// TestArchivedObjectsAreNamed imports archived objects. The import must name them and create their
// files. A check without data must find one damaged, but only for as long as it cannot be read.
func TestArchivedObjectsAreNamed(t *testing.T) {
	f := newFixture(t, "cold=1", "colder=3", "hot=2")
	f.bucket.Archive("p/cold")
	f.bucket.Archive("p/colder")
	f.begin()
	err := f.attempt()
	if x := f.record(); err != nil || x.Files != 3 || x.Archived != 2 || x.FirstArchived != "cold" || fmt.Sprint(x.MoreArchived) != "[colder]" {
		t.Errorf("got %v and %+v", err, x.Counts)
	}
	r := tier.Reader{Open: func(cluster.RemoteID) (objstore.Store, error) { return f.bucket, nil }}
	o, _ := f.View().Unverified(f.blobAt("cold", 0))
	for _, want := range []error{objstore.ErrArchived, nil} {
		f.bucket.SetFault(func(r objtest.Request) error { return map[objstore.Op]error{objstore.OpRead: want}[r.Op] })
		if err := r.Verify(t.Context(), &o, false); !errors.Is(err, want) || tier.Damaged(err) != (want != nil) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestBadObjectDoesNotStopTheOthers(t *testing.T) {
	for _, fault := range []error{objtest.ErrCorrupt, objstore.ErrNotFound, objstore.ErrDenied, objstore.ErrUnavailable} {
		objects := []string{"bad=1"}
		for i := range 3 * parallelObjects {
			objects = append(objects, fmt.Sprint(i, "=2"))
		}
		f := newFixture(t, objects...)
		f.bucket.SetFault(func(r objtest.Request) error { return map[string]error{"p/bad": fault}[r.Key] })
		f.spec.Copy = true
		f.begin()
		err := f.attempt()
		if x := f.record(); err == nil || !strings.Contains(x.Job.Error, `"p/bad"`) || x.Phase == Done || x.Verified != x.Bytes-1 {
			t.Errorf("%v: got %v, %+v, want an error and all other objects verified", fault, err, x.Cursor)
		}
		if c, _ := f.View().Conversion(f.spec.Root); !c.CopyImported || c.State != volume.Converting {
			t.Errorf("%v: the other objects are not being copied: %+v", fault, c)
		}
		if _, unverified := f.View().Unverified(f.blobAt("bad", 0)); !unverified {
			t.Errorf("%v: the bad object could be copied", fault)
		}
	}
}

func TestCorruptObjectIsNotDownloadedForever(t *testing.T) {
	f := newFixture(t, "f=1")
	f.corrupt("f")
	f.spec.Verify = true
	f.begin()
	for range 2 * corruptRetries {
		if err := f.attempt(); !errors.Is(err, tier.ErrETag) {
			t.Fatal(err)
		}
	}
	if n := f.bucket.Count(objstore.OpRead); n != corruptRetries {
		t.Errorf("downloaded it %d times, want %d", n, corruptRetries)
	}
	f.bucket.SetFault(nil)
	f.refresh("f=1")
}

func TestFirstChecksumsStay(t *testing.T) {
	f := newFixture(t, "f=1")
	f.refresh("f=1")
	id := f.blobAt("f", 0)
	if _, err := f.apply(volume.RecordSums{Blobs: []volume.BlobSums{{Blob: id, Sums: []uint32{1, 2}}}}); !errors.Is(err, cluster.EINVAL) {
		t.Errorf("too many checksums: got %v, want EINVAL", err)
	}
	f.must(volume.RecordSums{Blobs: []volume.BlobSums{{Blob: id, Sums: tier.ChunkSums([]byte("1"))}, {Blob: id, Sums: []uint32{1}}, {Blob: id}, {Blob: id + 1}}})
	if err := f.read(id, 0, make([]byte, 1)); err != nil {
		t.Error(err)
	}
}

// TestCountsSurviveInterruption stops a first import and a refresh after each of their commands.
func TestCountsSurviveInterruption(t *testing.T) {
	for _, refresh := range []bool{false, true} {
		for crash, interrupted := uint64(1), true; interrupted; crash++ {
			f := newFixture(t, "old=1")
			f.spec.Verify = true
			if refresh {
				f.refresh("old=1")
			}
			f.fill("a=11", "b=222", "c=4444")
			f.begin()
			f.crashAt = f.Index() + crash
			err := f.attempt()
			if interrupted, f.crashAt = errors.Is(err, errCrash), 0; interrupted {
				err = f.attempt()
			}
			if x := f.record(); err != nil || x.Phase != Done || x.Verified != 9 {
				t.Errorf("refresh %v, crash at command %d: got %v, %+v, want 9 verified bytes", refresh, crash, err, x.Cursor)
			}
		}
	}
}

func TestEachObjectCountsOnce(t *testing.T) {
	var objects []string
	for i := range volume.MaxImportBatch + 2 {
		objects = append(objects, fmt.Sprint(i, "=1"))
	}
	f := newFixture(t, objects...)
	f.begin()
	if err := f.attempt(); err != nil {
		t.Fatal(err)
	}
	f.unseal()
	f.must(volume.Link{Ino: f.ino("0"), Dir: f.spec.Root, Name: "link"})
	f.spec.Verify = true
	f.begin()
	if err := f.attempt(); err != nil || f.record().Verified != uint64(len(objects)) {
		t.Errorf("got %v, %+v, want %d verified bytes", err, f.record().Counts, len(objects))
	}
}
