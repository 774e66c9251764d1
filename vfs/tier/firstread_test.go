package tier

import (
	"context"
	"errors"
	"hash"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
)

// A heldHashing is a bucket whose digests hash nothing until resume is closed.
type heldHashing struct {
	*objtest.Fake
	resume chan struct{}
}

func (b heldHashing) Digest(ctx context.Context, key, etag string) (objstore.Digest, error) {
	d, err := b.Fake.Digest(ctx, key, etag)
	newHash := d.Hash
	d.Hash = func() hash.Hash { return heldHash{newHash(), b.resume} }
	return d, err
}

type heldHash struct {
	hash.Hash
	resume chan struct{}
}

func (h heldHash) Write(p []byte) (int, error) {
	<-h.resume
	return h.Hash.Write(p)
}

// TestReadsDoNotWaitForHashing stops the hashing of an object that is read in order, a blob at a
// time. Reads must continue until the backlog is full or the object is complete. The last read must
// still fail if an earlier one had a wrong bit, and nothing may be downloaded again.
func TestReadsDoNotWaitForHashing(t *testing.T) {
	const backlog = maxBacklog / cluster.MaxBlob
	for name, c := range map[string]struct {
		blobs, unhindered int
		want              error
	}{
		"intact":                  {4, 3, nil},
		"corrupt":                 {4, 3, cluster.EIO},
		"corrupt, beyond backlog": {backlog + 4, 1 + backlog, cluster.EIO}, // the first read is an early one
	} {
		bubble.Run(t, name, func(t *testing.T) {
			bucket := heldHashing{objtest.New(), make(chan struct{})}
			data := make([]byte, c.blobs*cluster.MaxBlob)
			_, _ = rand.NewChaCha8([32]byte{}).Read(data)
			source := volume.ObjectSource{Remote: 1, Key: "f", ETag: bucket.Set("f", data).ETag}
			var commits, finished atomic.Int32
			f := &FirstReads{
				OpenForJob: func(cluster.RemoteID) (objstore.Store, error) { return bucket, nil },
				Commit: func(context.Context, cluster.VolumeID, fsm.Body) error {
					commits.Add(1)
					return nil
				},
				Go: func(task func(context.Context)) { go task(t.Context()) },
			}
			last := make(chan error)
			go func() {
				var err error
				buf := make([]byte, cluster.MaxBlob) // reused, as the cache does
				for i := 0; i < c.blobs && err == nil; i++ {
					copy(buf, data[i*cluster.MaxBlob:])
					if i == 1 && c.want != nil {
						buf[7] ^= 1
					}
					o := volume.Object{ObjectSource: source, Offset: uint64(i) * cluster.MaxBlob}
					err = f.ObserveRead(t.Context(), 1, cluster.BlobID(i+1), &o, 0, buf)
					finished.Add(1)
				}
				last <- err
			}()
			synctest.Wait()
			if n := int(finished.Load()); n != c.unhindered {
				t.Errorf("%d reads have finished without hashing, want %d", n, c.unhindered)
			}
			if c.unhindered == c.blobs-1 { // only the last read waits, so others may evict the object
				time.Sleep(time.Millisecond)
				for i := range maxFirstReads {
					f.object(firstReadKey{Key: strconv.Itoa(i)})
				}
			}
			close(bucket.resume)
			if err := <-last; !errors.Is(err, c.want) || int(finished.Load()) != c.blobs {
				t.Errorf("read %d of %d: got %v, want %v from the last", finished.Load(), c.blobs, err, c.want)
			}
			synctest.Wait()
			if n, held := bucket.Count(objstore.OpRead), f.early.Load()+f.backlog.Load(); n > 0 || held != 0 || commits.Load() != 1 {
				t.Errorf("got %d downloads, %d bytes still held and %d commits, want 0, 0 and 1", n, held, commits.Load())
			}
		})
	}
}
