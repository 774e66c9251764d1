package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/internal/objstore"
)

const (
	// Parallel is how many requests one job of a volume has in flight.
	Parallel = 16
	// backoff is how long a Mover leaves a remote alone after it has failed, so that a job
	// does not spend a timeout and its rate limit on each of millions of blobs.
	backoff = cluster.Time(5 * time.Second)
	// uploadTimeout bounds how long an unfinished blob id delays garbage collection.
	uploadTimeout = 10 * time.Minute
)

// A Volume is a volume's group; *member.Volume is one.
type Volume interface {
	View() volume.View
	Sync(ctx context.Context) error
	Commit(ctx context.Context, c fsm.Body) error
}

// A Writer numbers new blobs and commits them; *vfs.Job is one.
type Writer interface {
	Alloc() (cluster.BlobID, error)
	Finish(ids ...cluster.BlobID)
	Propose(ctx context.Context, b fsm.Body, blobs []volume.NewBlob) ([]byte, error)
}

// A Mover offloads the blobs of one volume, and implements recode.Tier. It is safe for
// concurrent use, also with the movers of other nodes.
type Mover struct {
	ID     cluster.VolumeID
	Volume Volume
	Prefix Prefix
	Blobs  Reader
	Writer func(context.Context) (Writer, error)
	Wait   func(ctx context.Context, bytes int) error // the rate limit
	Now    func() cluster.Time
	// SyncKeys returns once the stores' keyrings reflect every change made before the call.
	// Only encrypted uploads use it.
	SyncKeys func(context.Context) error

	// Counters.
	Moved, Bytes, Errors atomic.Uint64
	Waiting              atomic.Uint64 // files that the last Drain left in the queue

	unannounced atomic.Bool // a blob id was finished since announce last ran
	postponed   postponed
	failed      failedUploads

	mu      sync.Mutex
	retryAt map[cluster.RemoteID]cluster.Time
}

// Ready implements recode.Tier.
func (m *Mover) Ready(remote cluster.RemoteID) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.Now() < m.retryAt[remote] {
		return cluster.EAGAIN.Errorf("remote %d failed recently", remote)
	}
	return nil
}

func (m *Mover) backOff(remote cluster.RemoteID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.retryAt == nil {
		m.retryAt = map[cluster.RemoteID]cluster.Time{}
	}
	m.retryAt[remote] = m.Now() + backoff
}

// Read implements recode.Tier.
func (m *Mover) Read(ctx context.Context, id cluster.BlobID, dst []byte) error {
	view := m.Volume.View()
	err := m.Blobs.Read(ctx, view, m.ID, id, 0, dst)
	if b, _ := view.Blob(id); b.Remote != 0 && errors.Is(err, cluster.EAGAIN) {
		m.backOff(b.Remote)
	}
	return err
}

// Cold implements recode.Tier.
func (m *Mover) Cold(ino cluster.Ino) bool {
	a, _ := m.Volume.View().Inode(ino)
	return a.Class.RemoteAfter == 0 || time.Duration(m.Now()-a.Ctime) >= time.Duration(a.Class.RemoteAfter)*time.Second
}

// Offload implements recode.Tier.
func (m *Mover) Offload(ctx context.Context, id cluster.BlobID, remote cluster.RemoteID) (bytes uint64, kept bool, err error) {
	view := m.Volume.View()
	b, ok := view.Blob(id)
	if !ok || b.Remote == remote || b.Kind == volume.Imported || view.Lost(&b) {
		return 0, false, nil
	}
	if !view.MayOffload(&b, remote) {
		return 0, true, nil
	}
	if err := errors.Join(m.Ready(remote), m.Ready(b.Remote)); err != nil {
		return 0, false, err
	}
	if err := m.move(ctx, &b, remote); err != nil {
		m.Errors.Add(1)
		return 0, false, fmt.Errorf("blob %v: %w", id, err)
	}
	m.Moved.Add(1)
	m.Bytes.Add(uint64(b.Len))
	return uint64(b.Len), false, nil
}

func (m *Mover) move(ctx context.Context, b *volume.Blob, remote cluster.RemoteID) error {
	if err := m.freeFailed(ctx, remote); err != nil {
		return err
	}
	if err := m.Wait(ctx, int(b.Len)); err != nil {
		return err
	}
	// Not pooled: an HTTP transport may still read the body after a failed request has returned.
	data := make([]byte, b.Len)
	if err := m.Read(ctx, b.ID, data); err != nil {
		return err
	}
	w, err := m.Writer(ctx)
	if err != nil {
		return err
	}
	c := volume.Offload{Blob: b.ID, From: b.Stored, CRC: checksum.Sum(data)}
	if c.CRC != b.CRC {
		return failure{cluster.EIO, ErrChecksum}
	}
	defer m.unannounced.Store(true)
	if err := m.store(ctx, w, &c, remote, data); err != nil {
		return err
	}
	_, err = w.Propose(ctx, c, []volume.NewBlob{{ID: c.To}})
	return err
}

// Upload stores data that no blob has yet in a remote, and reads it back. The result has neither
// Blob nor From. The caller must commit its To with the Mover's writer, or finish that id.
func (m *Mover) Upload(ctx context.Context, remote cluster.RemoteID, data []byte) (volume.Offload, error) {
	c := volume.Offload{CRC: checksum.Sum(data)}
	if err := m.freeFailed(ctx, remote); err != nil {
		return c, err
	}
	w, err := m.Writer(ctx)
	if err != nil {
		return c, err
	}
	err = m.store(ctx, w, &c, remote, data)
	return c, err
}

func (m *Mover) freeFailed(ctx context.Context, remote cluster.RemoteID) error {
	err := m.failed.free(ctx, m.Blobs.Open, remote)
	if err != nil {
		m.backOff(remote)
	}
	return err
}

// store uploads data under a new id, and describes the object in c. After an error, that id is finished.
func (m *Mover) store(ctx context.Context, w Writer, c *volume.Offload, remote cluster.RemoteID, data []byte) (err error) {
	if c.To, err = w.Alloc(); err != nil {
		return err
	}
	source := volume.ObjectSource{Remote: remote, Key: m.Prefix.key(c.To)}
	c.Object = volume.Object{ObjectSource: source, Len: uint32(len(data)), Sums: ChunkSums(data)}
	if err := m.upload(ctx, c, data); err != nil {
		w.Finish(c.To)
		m.backOff(remote)
		if !errors.Is(err, errNotStored) {
			m.failed.add(source)
			_ = m.failed.free(ctx, m.Blobs.Open, remote) // the next upload tries again
		}
		return err
	}
	return nil
}

// announce commits an empty command for its low-water mark. Without it, the last uploads
// of a writer that falls idle could never be deleted.
func (m *Mover) announce(ctx context.Context) error {
	if !m.unannounced.Swap(false) {
		return nil
	}
	w, err := m.Writer(ctx)
	if err == nil {
		_, err = w.Propose(ctx, volume.DequeueCold{}, nil)
	}
	return err
}

var errNotStored = errors.New("the upload was refused")

// upload stores an object and reads it back, which also proves that the credentials can read it.
// It sets c.Object.KeyID and c.KeyFence.
func (m *Mover) upload(ctx context.Context, c *volume.Offload, data []byte) error {
	o := &c.Object
	ctx, cancel := context.WithTimeout(ctx, uploadTimeout)
	defer cancel()
	store, err := m.Blobs.Open(o.Remote)
	if err != nil {
		return err
	}
	stored, err := encrypt(store, o, data)
	if err != nil {
		return fmt.Errorf("%w: %w", errNotStored, err)
	}
	if _, err := objstore.PutBytes(ctx, store, o.Key, stored); errors.Is(err, objstore.ErrDenied) {
		return fmt.Errorf("%w: %w", errNotStored, err)
	} else if err != nil {
		return err
	}
	buf := bufpool.Get(len(data))
	defer buf.Release()
	if err = readVerified(ctx, store, o, 0, buf.B); Damaged(err) {
		m.Blobs.report(o.Remote, fmt.Errorf("an upload failed verification, so its data was not moved: %w", err))
	}
	if err != nil {
		return cmp.Or(checkWriteKey(store, o), err) // err may ask for a key that was rightly removed
	}
	return m.confirmKey(ctx, store, c)
}
