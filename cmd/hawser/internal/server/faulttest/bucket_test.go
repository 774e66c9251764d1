package faulttest

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/internal/wait"
)

// requestTime is the latency of the bucket. It makes jobs last long enough for faults to hit them.
const requestTime = 40 * time.Millisecond

var bucketCredentials = registry.RemoteKeys{Access: "access", Secret: "secret"}

// A bucket is the object store of a cluster.
type bucket struct {
	*objtest.Fake

	mu    sync.Mutex
	rng   *rand.Rand
	fault bucketFault
	until time.Time

	bytesRead atomic.Int64 // that the nodes have asked for

	published   sync.Map // the keys that notePublished has found
	firstClaims sync.Map // by key, the first contents of each claim that has been rewritten
}

// A bucketFault makes a share of the requests of one kind, or of all kinds, fail.
type bucketFault struct {
	name    string
	op      objstore.Op
	percent int
	err     error
}

var errOutage = fmt.Errorf("%w: injected outage", objstore.ErrUnavailable)

var bucketFaults = []bucketFault{
	{"is down", "", 100, errOutage},
	{"fails some requests", "", 30, errOutage},
	{"loses some replies", "", 30, objtest.ErrLostReply},
	{"loses the replies to uploads", objstore.OpPut, 100, objtest.ErrLostReply},
	{"fails reads", objstore.OpRead, 100, errOutage},
	{"fails deletions", objstore.OpDelete, 100, errOutage},
}

func newBucket(seed uint64) *bucket { return bucketWith(objtest.New(), seed) }

func bucketWith(objects *objtest.Fake, seed uint64) *bucket {
	b := &bucket{Fake: objects, rng: rand.New(rand.NewPCG(seed, 0))}
	b.SetFault(func(r objtest.Request) error {
		b.mu.Lock()
		defer b.mu.Unlock()
		if f := b.fault; time.Now().Before(b.until) && (f.op == "" || f.op == r.Op) && b.rng.IntN(100) < f.percent {
			return f.err
		}
		return nil
	})
	return b
}

// failFor replaces the current fault.
func (b *bucket) failFor(d time.Duration, f bucketFault) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fault, b.until = f, time.Now().Add(d)
}

func (b *bucket) keysBelow(prefix string) []string {
	return slices.DeleteFunc(b.Keys(), func(key string) bool { return !strings.HasPrefix(key, prefix) })
}

// notePublished precedes the deletion of a key. A rule that updates a complete copy replaces
// its manifest with a claim. If the entry disappears then, the objects of that copy must stay.
func (b *bucket) notePublished(key string) {
	prefix, name, isManifest := strings.Cut(key, ".hawser-manifests/")
	if _, claimed := b.Get(prefix + ".hawser-partial/" + name); !isManifest || !claimed {
		return
	}
	var manifest struct{ Objects []struct{ Key string } }
	if data, ok := b.Get(key); ok && json.Unmarshal(data, &manifest) == nil {
		for _, o := range manifest.Objects {
			b.published.Store(prefix+o.Key, true)
		}
	}
}

// noteClaim precedes the upload of a key. Only the first version of a claim shows when its copy began.
func (b *bucket) noteClaim(key string) {
	if !strings.Contains(key, ".hawser-partial/") {
		return
	}
	if data, exists := b.Get(key); exists {
		b.firstClaims.LoadOrStore(key, data)
	} else {
		b.firstClaims.Delete(key)
	}
}

// connector returns one process's access to the bucket, which ends when crashed is set.
func (b *bucket) connector(crashed *atomic.Bool) remotes.Connector {
	return func(r registry.Remote, observe func(objstore.Op, int64, error)) (remotes.Client, error) {
		if r.Keys != bucketCredentials {
			return nil, fmt.Errorf("%w: wrong credentials", objstore.ErrDenied)
		}
		return &bucketClient{b.Fake, b, crashed, observe}, nil
	}
}

// A bucketClient adds latency to the requests of a node, and reports them to its pool.
type bucketClient struct {
	*objtest.Fake
	bucket  *bucket
	crashed *atomic.Bool
	observe func(objstore.Op, int64, error) // may be nil
}

func (c *bucketClient) Close() {}

// send loses the request or the reply if the node crashes meanwhile.
func (c *bucketClient) send(ctx context.Context, op objstore.Op, request func() error) error {
	err := errOutage
	if wait.Sleep(ctx, requestTime/2) && !c.crashed.Load() {
		err = request()
	}
	if !wait.Sleep(ctx, requestTime/2) {
		return ctx.Err()
	}
	if c.observe != nil {
		c.observe(op, 0, err)
	}
	return err
}

func (c *bucketClient) Read(ctx context.Context, key, etag string, off int64, p []byte) error {
	c.bucket.bytesRead.Add(int64(len(p)))
	return c.send(ctx, objstore.OpRead, func() error { return c.Fake.Read(ctx, key, etag, off, p) })
}

func (c *bucketClient) Put(ctx context.Context, key string, src io.ReaderAt, size int64) (info objstore.Info, err error) {
	err = c.send(ctx, objstore.OpPut, func() (err error) {
		c.bucket.noteClaim(key)
		info, err = c.Fake.Put(ctx, key, src, size)
		return err
	})
	return info, err
}

func (c *bucketClient) Create(ctx context.Context, key string, data []byte) error {
	return c.send(ctx, objstore.OpPut, func() error { return c.Fake.Create(ctx, key, data) })
}

func (c *bucketClient) Stat(ctx context.Context, key string) (info objstore.Info, err error) {
	err = c.send(ctx, objstore.OpStat, func() (err error) {
		info, err = c.Fake.Stat(ctx, key)
		return err
	})
	return info, err
}

func (c *bucketClient) List(ctx context.Context, prefix string, from objstore.Position, limit int) (page objstore.Page, err error) {
	err = c.send(ctx, objstore.OpList, func() (err error) {
		page, err = c.Fake.List(ctx, prefix, from, limit)
		return err
	})
	return page, err
}

func (c *bucketClient) Delete(ctx context.Context, key string) error {
	return c.send(ctx, objstore.OpDelete, func() error {
		c.bucket.notePublished(key)
		return c.Fake.Delete(ctx, key)
	})
}

func (c *bucketClient) Erase(ctx context.Context, key string) error {
	return c.send(ctx, objstore.OpDelete, func() error { return c.Fake.Erase(ctx, key) })
}
