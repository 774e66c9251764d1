package vfs

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

// System implements FS over the volumes' groups and the datastore.
//
// The change attribute that clients see is the Raft index of the last command that changed the
// inode, times 2^16.
type System struct {
	cfg   Config
	cache *blobcache.Cache
	base  context.Context // ends with Shutdown
	stop  context.CancelFunc
	tasks sync.WaitGroup

	gates    remoteGates
	queues   *readQueues
	peers    peerReads
	siblings siblingState

	watchers watchList
	space    spaceLedger

	lostQuorums atomic.Int32 // see countLoss

	mu        sync.Mutex // serializes changes to the following fields
	mounts    atomic.Pointer[map[VolumeID]*mount]
	unmounted atomic.Pointer[map[VolumeID]unmounted]
	listed    atomic.Uint64        // the change attribute of the list of volumes
	ending    map[VolumeID]*ending // each volume's last unmounted mount

	suspended atomic.Pointer[[]VolumeID] // see Suspend; nil if there are none
}

var _ FS = (*System)(nil)

// New returns a System without volumes.
func New(cfg Config) (*System, error) {
	if cfg.Node == "" || cfg.Key == (HandleKey{}) {
		return nil, fmt.Errorf("vfs: Node and Key must be set: %w", cluster.EINVAL)
	}
	cfg = cfg.withDefaults()
	s := &System{cfg: cfg, cache: blobcache.New(cfg.CacheBytes, cfg.DiskCache)}
	s.siblings.parents = newParentHints(cfg.Parents)
	s.queues = newReadQueues(s.cache)
	s.base, s.stop = context.WithCancel(context.Background())
	s.space = spaceLedger{cfg: &s.cfg, mounts: &s.mounts}
	s.ending = map[VolumeID]*ending{}
	s.show(map[VolumeID]*mount{}, map[VolumeID]unmounted{})
	return s, nil
}

// Shutdown deletes as many queued states as ctx allows, and stops the System. No other method may
// be called during or after it.
func (s *System) Shutdown(ctx context.Context) error {
	defer context.AfterFunc(ctx, s.Abort)()
	err := s.flush(ctx)
	s.Abort()
	for _, m := range s.list() {
		m.cancel()
	}
	s.peers.close()
	s.tasks.Wait()
	return err
}

// Abort stops waiting for commands. They are otherwise retried until their outcome is known,
// which never happens without a quorum. The results of interrupted calls must not reach clients,
// because their commands may still execute. Only Shutdown may be called afterwards.
func (s *System) Abort() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stop()
}

// list returns the mounted volumes by id.
func (s *System) list() []*mount {
	return slices.SortedFunc(maps.Values(*s.mounts.Load()), func(a, b *mount) int { return cmp.Compare(a.ID, b.ID) })
}

// mount returns the volume of f. Handles are authenticated, so a volume that is neither mounted,
// absent nor deleted is one that this node has not opened yet.
func (s *System) mount(f File) (*mount, error) {
	if m := (*s.mounts.Load())[f.Volume]; m != nil {
		return m, nil
	}
	if s.gone(f) {
		return nil, cluster.ESTALE
	}
	if s.Absent(f.Volume) != nil {
		return nil, ErrAbsent
	}
	return nil, fmt.Errorf("vfs: volume %d is not open on this node yet: %w", f.Volume, cluster.EAGAIN)
}

// AppendHandle implements FS.
func (s *System) AppendHandle(dst []byte, f File) []byte { return s.cfg.Key.Append(dst, f) }

// ParseHandle implements FS.
func (s *System) ParseHandle(handle []byte) (File, error) {
	f, err := s.cfg.Key.Parse(handle)
	if err == nil && f != Root && s.gone(f) {
		return f, cluster.ESTALE // an NFSv3 host can still unlock f; see Deleted
	}
	return f, err
}
