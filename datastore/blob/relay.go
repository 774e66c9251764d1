package blob

import (
	"context"
	"encoding/binary"
	"errors"

	"golang.org/x/sync/semaphore"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/ioqueue"
)

const (
	// relayMemory bounds the blobs that a node forwards at a time.
	relayMemory = 192 << 20
	// minRelayCost is the least that a blob counts against relayMemory. Requests that wait
	// for their blob thus cannot use up a connection's 256 calls and block an earlier hop.
	minRelayCost = 1 << 20
)

// ErrRelayBusy means that a node is forwarding too much data to accept another request.
const ErrRelayBusy = cluster.EDQUOT

// A ForwardRequest asks the node that receives a put to repeat it to another store.
type ForwardRequest struct {
	Key      cluster.BlobKey
	Options  PutOptions
	Len      uint32
	CRC      uint32 // crc32c of the whole blob
	From, To Source
}

// A Relay sends and serves forward requests. It is safe for concurrent use.
type Relay struct {
	ep     *peer.Endpoint
	client *Client
	memory *semaphore.Weighted
}

// NewRelay serves peer.ServiceRelay on ep, for the puts that local.Handle receives.
func NewRelay(ep *peer.Endpoint, local *Server) *Relay {
	r := &Relay{ep: ep, client: NewClient(OverPeer(ep), local), memory: semaphore.NewWeighted(relayMemory)}
	ep.Handle(peer.ServiceRelay, r.handle)
	return r
}

// Forward returns the usage of q.To once the blob is durable there. It may be called
// before the put to q.From, whose result it neither awaits nor implies. An error may
// come from either node or from the network.
func (r *Relay) Forward(ctx context.Context, q *ForwardRequest) (segment.Usage, error) {
	// The head is that of the put to repeat. The body names the source and the target's address.
	h := putHead(q.To.Store, q.Key, q.Options, q.Len)
	h.off = q.CRC
	body := append(binary.BigEndian.AppendUint32(nil, uint32(q.From.Store)), q.To.Addr...)
	resp, err := r.ep.Call(ctx, q.From.Addr, peer.ServiceRelay, q.Key.Group, h.append(make([]byte, 0, headLen)), body)
	if err != nil {
		return segment.Usage{}, err
	}
	defer resp.Release()
	return parseUsage(resp.Head)
}

func parseForward(req *peer.Request) (*ForwardRequest, error) {
	h, err := parseHead(req.Head)
	if err != nil {
		return nil, err
	}
	if h.op != opPut || h.n == 0 || h.n > segment.MaxPayload || len(req.Body) < 4 || len(req.Body) > 4+MaxAddr {
		return nil, cluster.EINVAL
	}
	return &ForwardRequest{
		Key: h.key(req.Group), Len: h.n, CRC: h.off,
		Options: PutOptions{Meta: segment.Meta{Set: h.set, Epoch: h.epoch}, Upkeep: h.flags&putUpkeep != 0},
		From:    Source{Store: cluster.StoreID(binary.BigEndian.Uint32(req.Body))},
		To:      Source{Store: h.store, Addr: string(req.Body[4:])},
	}, nil
}

func (r *Relay) handle(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	q, err := parseForward(req)
	if err != nil {
		return peer.Reply{}, err
	}
	cost := max(int64(q.Len), minRelayCost)
	if !r.memory.TryAcquire(cost) {
		return peer.Reply{}, ErrRelayBusy
	}
	defer r.memory.Release(cost)
	// Acquired before the store is searched, so that a put cannot finish unnoticed in between.
	a := r.client.local.arrivals.acquire(q.Key)
	defer r.client.local.arrivals.release(q.Key)
	b, err := r.load(ctx, q, a)
	if err != nil {
		return peer.Reply{}, err
	}
	defer b.Release()
	if b.Sums.Whole(len(b.Bytes)) != q.CRC { // the target checks the data against the sums
		return peer.Reply{}, cluster.ECONFLICT
	}
	user := ioqueue.Client(0) // the request has no field for the user, so only a put in progress tells
	if a.arrived() {
		user = a.user
	}
	u, err := r.client.Put(ioqueue.WithUser(ctx, user), q.To.Addr, q.To.Store, q.Key, q.Options, b.Sums, [][]byte{b.Bytes})
	return peer.Reply{Head: appendUsage(nil, u)}, err
}

// load waits for the blob to arrive, or reads it from the store if its put has finished.
func (r *Relay) load(ctx context.Context, q *ForwardRequest, a *arrival) (*Buf, error) {
	if !a.arrived() {
		if b, err := r.client.Get(ctx, "", q.From.Store, q.Key, 0, q.Len); !errors.Is(err, cluster.ENOBLOB) {
			return b, err
		}
	}
	select {
	case <-a.ready:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	n := checksum.Size(int(q.Len))
	if len(a.payload) != n+int(q.Len) {
		return nil, cluster.ECONFLICT
	}
	return &Buf{Sums: a.payload[:n], Bytes: a.payload[n:]}, nil
}
