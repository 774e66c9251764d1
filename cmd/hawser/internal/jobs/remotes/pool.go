// Package remotes gives a node access to the cluster's remotes. It follows changes of their
// settings, limits the rate of jobs, counts requests and tracks failures. It also finds the
// encryption keys by name and by remote.
package remotes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/objstore/s3"
	"github.com/hawserfs/hawser/internal/wait"
)

// minRequestCost is the least that a request counts against a rate limit, in bytes.
const minRequestCost = 64 << 10

// A Client sends requests to one remote.
type Client interface {
	objstore.Versioned
	objstore.Digester
	Close()
}

// A Connector returns a client of a remote. Unless observe is nil, the client passes it the
// payload size and the outcome of every request.
type Connector func(r registry.Remote, observe func(objstore.Op, int64, error)) (Client, error)

// Dial returns a client with the given settings, which the pool does not track. The caller closes it.
func (p *Pool) Dial(r registry.Remote) (Client, error) { return p.dial(r, nil) }

func (p *Pool) dial(r registry.Remote, observe func(objstore.Op, int64, error)) (Client, error) {
	if r.Removed {
		return nil, fmt.Errorf("%w: remote %s was removed: add %s at %s again", objstore.ErrDenied, r.Name, r.URL(), r.Endpoint)
	}
	if r.Sealed && r.Keys == (registry.RemoteKeys{}) {
		var err error
		if r.Keys, err = p.Secrets.Credentials(r.ID); err != nil {
			return nil, fmt.Errorf("%w: remote %s: %v", errNoCredentials, r.Name, err)
		}
	}
	if p.Connect != nil {
		return p.Connect(r, observe)
	}
	return s3.New(s3.Config{
		Endpoint: r.Endpoint, Region: r.Region, Bucket: r.Bucket, Prefix: r.Prefix, CA: r.CA, VirtualHost: r.VirtualHost, OpaqueETags: r.OpaqueETags,
		AccessKey: r.Keys.Access, SecretKey: r.Keys.Secret, SessionToken: r.Keys.Token, Observe: observe,
		Access: s3.Access(r.Access), ReadFile: p.readFile,
	})
}

// A Pool holds a node's clients of the remotes. It is safe for concurrent use.
type Pool struct {
	// Connect replaces the S3 client in tests. It must be set before the pool is used.
	Connect Connector
	// Secrets has the sealed credentials and the encryption keys. It must be set before the pool is used.
	Secrets Secrets
	// Directories is the setting remotes.directories. It must be set before the pool is used.
	Directories []string

	registry func() (registry.View, error)
	log      *slog.Logger
	failed   wait.Signal // wakes Run

	mu        sync.Mutex
	clients   map[cluster.RemoteID]*client
	trackers  map[cluster.RemoteID]*tracker
	peers     map[cluster.NodeID]report
	refreshed []cluster.RemoteID // not yet broadcast
}

// A client serves one version of a remote's settings.
type client struct {
	Client
	version uint64
	limit   *pace.Limit
}

// NewPool returns a pool of the remotes in the local replica of the registry.
func NewPool(view func() (registry.View, error), log *slog.Logger) *Pool {
	return &Pool{
		registry: view, log: log, failed: wait.NewSignal(),
		clients: map[cluster.RemoteID]*client{}, trackers: map[cluster.RemoteID]*tracker{}, peers: map[cluster.NodeID]report{},
	}
}

// Open returns the store of a remote. Each request uses the current settings.
func (p *Pool) Open(id cluster.RemoteID) (objstore.Store, error) {
	return p.open(store{pool: p, id: id})
}

// OpenForJob is Open under the remote's rate limit, which the jobs of a node share.
func (p *Pool) OpenForJob(id cluster.RemoteID) (objstore.Store, error) {
	return p.open(store{pool: p, id: id, limited: true})
}

// Throttle counts a request of n bytes against the rate limit of a remote's jobs, and waits as a job would.
func (p *Pool) Throttle(ctx context.Context, id cluster.RemoteID, n int) error {
	_, err := store{pool: p, id: id, limited: true}.admit(ctx, n)
	return err
}

func (p *Pool) open(s store) (objstore.Store, error) {
	if _, err := p.client(s.id); err != nil {
		return nil, err
	}
	return s, nil
}

// remote returns a record from the local replica of the registry.
func (p *Pool) remote(id cluster.RemoteID) (registry.Remote, error) {
	v, err := p.registry()
	if err != nil {
		return registry.Remote{}, fmt.Errorf("%w: %w", objstore.ErrUnavailable, err)
	}
	r, ok := v.Remote(id)
	if !ok { // a volume's replica can be ahead of the registry's
		return r, fmt.Errorf("%w: this node does not know remote %d yet", objstore.ErrUnavailable, id)
	}
	return r, nil
}

func (p *Pool) client(id cluster.RemoteID) (*client, error) {
	r, err := p.remote(id)
	if err != nil {
		return nil, err
	}
	t := p.tracker(id)
	if r.Reserved() {
		err := fmt.Errorf("%w: a recovery lost this remote's settings: add its location again with `hawser remote add %s`", objstore.ErrUnavailable, r.Name)
		t.reportData(err)
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	old := p.clients[id]
	if old != nil && old.version >= r.Version {
		return old, nil
	}
	if old != nil {
		old.Close()
		delete(p.clients, id)
	}
	s, err := p.dial(r, t.observe)
	if err != nil {
		if !errors.Is(err, errNoCredentials) { // the node reports that for as long as it lasts
			t.reportData(err)
		}
		return nil, err
	}
	t.reset()
	p.clients[id] = &client{Client: s, version: r.Version, limit: pace.New(int64(r.Rate))}
	return p.clients[id], nil
}

func (p *Pool) tracker(id cluster.RemoteID) *tracker {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.trackers[id] == nil {
		p.trackers[id] = newTracker(p.failed)
	}
	return p.trackers[id]
}

// Close closes the idle connections.
func (p *Pool) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.clients {
		c.Close()
	}
}

// A store implements objstore.Store with a remote's current client.
type store struct {
	pool    *Pool
	id      cluster.RemoteID
	limited bool
}

// admit waits until a request of n bytes may start.
func (s store) admit(ctx context.Context, n int) (*client, error) {
	c, err := s.pool.client(s.id)
	if err == nil && s.limited {
		err = c.limit.Wait(ctx, max(n, minRequestCost))
	}
	return c, err
}

func (s store) Read(ctx context.Context, key, etag string, off int64, p []byte) error {
	c, err := s.admit(ctx, len(p))
	if err != nil {
		return err
	}
	err = c.Read(ctx, key, etag, off, p)
	if !s.limited { // a job reports its own failures
		s.pool.tracker(s.id).observeRead(place{key, off}, err)
	}
	return err
}

func (s store) Put(ctx context.Context, key string, src io.ReaderAt, size int64) (objstore.Info, error) {
	c, err := s.pool.client(s.id)
	if err != nil {
		return objstore.Info{}, err
	}
	return c.Put(ctx, key, admittedReader{ctx, s, src}, size)
}

func (s store) Create(ctx context.Context, key string, data []byte) error {
	c, err := s.admit(ctx, len(data))
	if err != nil {
		return err
	}
	return c.Create(ctx, key, data)
}

// An admittedReader applies the rate limit to each part of an upload.
type admittedReader struct {
	ctx   context.Context
	store store
	src   io.ReaderAt
}

func (r admittedReader) ReadAt(p []byte, off int64) (int, error) {
	if _, err := r.store.admit(r.ctx, len(p)); err != nil {
		return 0, err
	}
	return r.src.ReadAt(p, off)
}

func (s store) Stat(ctx context.Context, key string) (objstore.Info, error) {
	c, err := s.admit(ctx, 0)
	if err != nil {
		return objstore.Info{}, err
	}
	return c.Stat(ctx, key)
}

var _ objstore.Digester = store{}

func (s store) Digest(ctx context.Context, key, etag string) (objstore.Digest, error) {
	c, err := s.admit(ctx, 0)
	if err != nil {
		return objstore.Digest{}, err
	}
	return c.Digest(ctx, key, etag)
}

func (s store) List(ctx context.Context, prefix string, from objstore.Position, limit int) (objstore.Page, error) {
	c, err := s.admit(ctx, 0)
	if err != nil {
		return objstore.Page{}, err
	}
	return c.List(ctx, prefix, from, limit)
}

func (s store) Delete(ctx context.Context, key string) error {
	c, err := s.admit(ctx, 0)
	if err != nil {
		return err
	}
	return c.Delete(ctx, key)
}

var _ objstore.Versioned = store{}

func (s store) KeepsVersions(ctx context.Context) (bool, error) {
	c, err := s.admit(ctx, 0)
	if err != nil {
		return false, err
	}
	return c.KeepsVersions(ctx)
}

func (s store) Erase(ctx context.Context, key string) error {
	c, err := s.admit(ctx, 0)
	if err != nil {
		return err
	}
	return c.Erase(ctx, key)
}

func (s store) Deleted(ctx context.Context, prefix, after string) ([]string, string, error) {
	c, err := s.admit(ctx, 0)
	if err != nil {
		return nil, "", err
	}
	return c.Deleted(ctx, prefix, after)
}
