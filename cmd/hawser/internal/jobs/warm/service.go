// Package warm preloads, pins and inspects the data caches of the cluster's nodes.
package warm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/cacheindex"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/blobcache"
	"github.com/hawserfs/hawser/vfs/home"
)

// An Op selects what a Request does. The values are sent between nodes.
type Op string

// The operations.
const (
	Status   Op = "status"
	Load     Op = "load"
	Unpin    Op = "unpin"
	UnpinAll Op = "unpin-all"
	Announce Op = "announce" // User reads the directory Epoch through the sending node
)

const (
	// Forever is the duration of a pin that does not expire.
	Forever = 100 * 365 * 24 * time.Hour

	maxFrames     = 64 // in a request, for each node that it is spread over
	maxSpread     = 16 // the most nodes that count for that
	parallelLoads = 8
	remoteLoads   = 32 // in parallel, to hide the latency of object storage
	// The warm-up of an epoch must outrun readers that have dozens of threads.
	epochFrames = 1024
	epochLoads  = 128
	callTimeout = 5 * time.Minute
)

// A Frame is the part of a blob that starts at a multiple of blobcache.Frame.
type Frame struct {
	Blob cluster.BlobID `json:"blob"`
	Off  uint32         `json:"off"`
}

// A Request is a call of peer.ServiceCache, in JSON. It is idempotent.
type Request struct {
	Op     Op               `json:"op"`
	Volume cluster.VolumeID `json:"volume,omitempty"`
	Frames []Frame          `json:"frames,omitempty"`
	PinFor time.Duration    `json:"pin_for,omitempty"`
	// Spread, unless it is empty, lists the homes. A node then skips the frames that belong to another one.
	Spread []cluster.NodeID `json:"spread,omitempty"`
	// User, if set, is the user whose turns the loads take, instead of those of background work.
	User *uint32 `json:"user,omitempty"`
	// Epoch, if set, is the sealed directory that User has begun to read. Such a Load is not sent to other nodes.
	Epoch cluster.Ino `json:"epoch,omitempty"`
}

// FrameLimit returns how many frames the request may have.
func (q *Request) FrameLimit() int {
	if q.Epoch != 0 {
		return epochFrames
	}
	return maxFrames * min(max(len(q.Spread), 1), maxSpread)
}

// A Share says how much of a dataset a node has loaded, and how much it has left to other nodes, in bytes.
type Share struct {
	Here      uint64 `json:"here_bytes"`
	Elsewhere uint64 `json:"elsewhere_bytes"`
	// Skipped is the data that a node with a disk cache has not loaded, because it is on SSDs already.
	Skipped uint64 `json:"skipped_bytes,omitempty"`
}

// Tiers is the usage of a node's caches.
type Tiers struct {
	Memory blobcache.Usage `json:"memory,omitzero"`
	Disk   blobcache.Usage `json:"disk,omitzero"`
}

// userShare limits a user's warm-up to 1/userShare of each cache, so that it evicts no more than that of others' data.
const userShare = 4

// UserBudget returns how many bytes a user's warm-up may load into the tier that warm-ups fill.
// An epoch whose tree does not fit into that tier gets nothing.
func (t Tiers) UserBudget(user *User) uint64 {
	tier := t.Memory
	if t.Disk.Limit > 0 {
		tier = t.Disk
	}
	if user.EpochBytes > uint64(max(tier.Limit-tier.Pinned, 0)) {
		return 0
	}
	return uint64(max((tier.Limit-tier.Pinned)/userShare, blobcache.Frame))
}

// A User is the user of a mount for whom a warm-up runs.
type User struct {
	Cred cluster.Cred
	// EpochBytes is the size of the sealed tree if the user's reads have started the warm-up, and 0 if the user has asked for it.
	EpochBytes uint64
	// Bandwidth returns the user's limit in bytes per second.
	Bandwidth func() uint64
	// Charge takes the bytes of each batch after it is loaded, and waits until the user's limits allow them.
	Charge func(ctx context.Context, bytes uint64)
}

// A Result is the usage of a node's caches after a request, and its share of the request's frames.
type Result struct {
	Tiers
	Share Share `json:"share,omitzero"`
}

type reply struct {
	Result
	Error string `json:"error,omitempty"`
}

// A Service executes requests on this node and sends them to others.
type Service struct {
	Member *member.Node
	Peer   *peer.Endpoint
	FS     func() *vfs.System      // returns nil while the node does not serve NFS
	Homes  func() []cluster.NodeID // see home.Config.Members
	// ShareEpoch receives the announcements of other nodes.
	ShareEpoch func(dir vfs.File, uid uint32)
}

// Call executes q on a node.
func (s *Service) Call(ctx context.Context, node registry.Node, q Request) (Result, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if node.ID == s.Member.Self() {
		return s.execute(ctx, q)
	}
	r, err := s.Peer.CallJSON[reply](ctx, peer.Target{Addr: node.PeerAddr, Service: peer.ServiceCache}, q)
	if err == nil && r.Error != "" {
		err = errors.New(r.Error)
	}
	return r.Result, err
}

// Handle serves peer.ServiceCache.
func (s *Service) Handle(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	return req.ServeJSON(ctx, func(ctx context.Context, q Request) (reply, error) {
		if len(q.Frames) > q.FrameLimit() {
			return reply{}, cluster.EINVAL
		}
		if q.Op == Announce && q.User != nil { // a node's call to itself does not pass here
			s.ShareEpoch(vfs.File{Volume: q.Volume, Ino: q.Epoch}, *q.User)
		}
		result, err := s.execute(ctx, q)
		if err != nil {
			return reply{result, err.Error()}, nil
		}
		return reply{Result: result}, nil
	})
}

func (s *Service) execute(ctx context.Context, q Request) (t Result, err error) {
	fs := s.FS()
	if fs == nil {
		return t, errors.New("the node is not serving NFS")
	}
	switch q.Op {
	case Status, Announce:
	case Load:
		t.Share, err = s.load(ctx, fs, q)
		if errors.Is(err, cacheindex.ErrPinLimit) {
			err = fmt.Errorf("%w: enlarge the cache, or run `hawser dataset unpin`", err)
		}
	case Unpin:
		for _, f := range q.Frames {
			if err = fs.Unpin(ctx, blobcache.Key{Group: q.Volume, Blob: f.Blob}, f.Off); err != nil {
				break
			}
		}
	case UnpinAll:
		err = fs.Cache().UnpinAll(ctx)
	default:
		err = cluster.ENOTSUP
	}
	t.Memory, t.Disk = fs.Cache().Usage()
	return t, err
}

func (s *Service) load(ctx context.Context, fs *vfs.System, q Request) (share Share, _ error) {
	v, err := s.Member.Volume(q.Volume)
	if err != nil {
		return share, err
	}
	// A lagging replica would take a new blob for a deleted one.
	if err := v.Sync(ctx); err != nil {
		return share, err
	}
	keep := blobcache.Keep{Guess: q.Epoch != 0}
	if q.PinFor > 0 {
		keep.PinUntil = time.Now().Add(min(q.PinFor, Forever))
	}
	if q.User != nil {
		ctx = ioqueue.WithUser(ctx, ioqueue.Client(*q.User))
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(parallelLoads)
	if q.Epoch != 0 {
		g.SetLimit(epochLoads)
	}
	if slices.ContainsFunc(q.Frames, func(f Frame) bool { b, _ := v.View().Blob(f.Blob); return b.Remote != 0 }) {
		g.SetLimit(remoteLoads)
	}
	for _, f := range q.Frames {
		key := blobcache.Key{Group: q.Volume, Blob: f.Blob}
		b, _ := v.View().Blob(f.Blob)
		size := uint64(min(b.Len-min(b.Len, f.Off), blobcache.Frame))
		if fs.BypassesDiskCache(key) {
			share.Skipped += size
			continue
		}
		if len(q.Spread) > 0 && home.Among(q.Spread, key) != s.Member.Self() && fs.HasHome(key) {
			share.Elsewhere += size
			continue
		}
		share.Here += size
		g.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			for { // unlike background work, a user's load stops waiting for its turn
				err := fs.Warm(ctx, key, f.Off, keep)
				if q.User == nil || !errors.Is(err, ioqueue.ErrBusy) || !wait.Sleep(ctx, time.Second) {
					return err
				}
			}
		})
	}
	return share, g.Wait()
}
