package member

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/wait"
)

// connSharer sends the addresses of connected clients to the other front-ends.
type connSharer struct {
	*env
	groups  *groupSet
	locator *locator

	conns connTable

	mu   sync.Mutex
	live []*connsFunc
}

// A connsFunc returns the client ends of the connections that a front-end has for an identity.
type connsFunc = func(cluster.IdentityID) []netip.AddrPort

// MaxConns is the number of client addresses that are kept for an identity. Further ones are
// dropped.
const MaxConns = 16384

// These control how connection lists are sent.
const (
	connsEvery   = 250 * time.Millisecond // minimum interval between broadcasts
	connsAgain   = 2 * time.Second        // an unchanged list is resent after this, in case a node restarted
	connsTimeout = time.Second
)

// finalConns is the version of a list in a process-exit notice. Such a list adds to the known one, because the watchdog
// holds no connection from before its own start, and none beyond its limit of open files.
const finalConns = math.MaxUint64

// connTable holds the client addresses of each identity's connections, and which version was
// sent to each node. It is soft state: a node that takes over an identity uses it to wake the
// clients, which otherwise take longer to reconnect.
type connTable struct {
	mu    sync.Mutex
	lists map[cluster.IdentityID]connList
	wake  chan struct{}
	sent  map[sentKey]sentList
}

type connList struct {
	epoch   uint32
	version uint64 // within the epoch
	packed  []byte
	own     bool // set by this node
	// previous is the last list of an earlier epoch. The new node's first list is usually empty,
	// and may arrive before its question for the old one.
	previous []byte
}

type sentKey struct {
	node     cluster.NodeID
	identity cluster.IdentityID
}

type sentList struct {
	epoch   uint32
	version uint64
	at      time.Time
}

// A connsRequest carries the client addresses of an identity.
type connsRequest struct {
	ID      cluster.IdentityID `json:"id"`
	Epoch   uint32             `json:"epoch"`
	Version uint64             `json:"version"`
	Packed  []byte             `json:"conns"`
}

// receive stores another node's list, unless a newer one is known.
func (c *connTable) receive(q connsRequest) {
	conns, err := unpackConns(q.Packed)
	if err != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.lists[q.ID]
	if q.Epoch < old.epoch || q.Epoch == old.epoch && (old.own || q.Version < old.version) {
		return
	}
	if q.Version == finalConns && q.Epoch == old.epoch {
		known, _ := unpackConns(old.packed) // the table has only valid lists
		conns = append(conns, known...)
		slices.SortFunc(conns, netip.AddrPort.Compare)
		q.Packed = packConns(slices.Compact(conns))
	}
	c.set(q.ID, connList{epoch: q.Epoch, version: q.Version, packed: q.Packed})
}

func (c *connTable) set(id cluster.IdentityID, l connList) {
	if c.lists == nil {
		c.lists = map[cluster.IdentityID]connList{}
	}
	old := c.lists[id]
	if l.previous = old.previous; l.epoch > old.epoch && len(old.packed) > 0 {
		l.previous = old.packed
	}
	c.lists[id] = l
}

// setOwn stores this node's list for an epoch.
func (c *connTable) setOwn(id cluster.IdentityID, epoch uint32, conns []netip.AddrPort) {
	packed := packConns(conns)
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.lists[id]
	if old.epoch > epoch {
		old.previous = packed
		c.lists[id] = old
		return
	}
	if old.own && old.epoch == epoch && slices.Equal(old.packed, packed) {
		return
	}
	next := connList{epoch: epoch, version: 1, packed: packed, own: true}
	if old.epoch == epoch {
		next.version = old.version + 1
	}
	c.set(id, next)
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// Conns implements [Node.Conns].
func (cs *connSharer) Conns(id cluster.IdentityID) []netip.AddrPort {
	conns, _ := unpackConns(cs.conns.list(id).packed)
	return conns
}

func (c *connTable) list(id cluster.IdentityID) connList {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lists[id]
}

// run sends the lists of this node's identities to the other front-ends.
func (cs *connSharer) run() {
	for {
		cs.broadcast(cs.ctx)
		select {
		case <-cs.conns.wake:
		case <-time.After(connsAgain / 2):
		case <-cs.ctx.Done():
			return
		}
		if !wait.Sleep(cs.ctx, connsEvery) {
			return
		}
	}
}

// sendLast sends the unsent lists of a node that stops without having handed off its identities,
// because the next node cannot ask for them. It waits for at most connsTimeout.
func (cs *connSharer) sendLast() {
	if cs.ctx.Err() != nil {
		return
	}
	r, err := cs.groups.Registry()
	if err != nil {
		return
	}
	if slices.ContainsFunc(r.Identities(), func(i registry.Identity) bool { return i.Node == cs.cfg.Self && cs.conns.list(i.ID).own }) {
		ctx, cancel := context.WithTimeout(cs.ctx, connsTimeout)
		defer cancel()
		cs.broadcast(ctx)
	}
}

// broadcast sends each other front-end the lists that are due for it.
func (cs *connSharer) broadcast(ctx context.Context) {
	r, err := cs.groups.Registry()
	if err != nil {
		return
	}
	cs.conns.drop(r)
	var wg sync.WaitGroup
	slots := make(chan struct{}, maxParallel)
	for _, node := range cs.groups.roster(r).frontEnds {
		due := cs.conns.due(time.Now(), node.ID)
		if len(due) == 0 {
			continue
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			for _, q := range due {
				ctx, cancel := context.WithTimeout(ctx, connsTimeout)
				_, err := cs.ask(ctx, node.PeerAddr, request{Conns: &q})
				cancel()
				if err != nil {
					return
				}
				cs.conns.markSent(time.Now(), node.ID, q)
			}
		})
	}
	wg.Wait()
}

// drop forgets the identities that no longer exist.
func (c *connTable) drop(r registry.View) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range c.lists {
		if _, ok := r.Identity(id); !ok {
			delete(c.lists, id)
		}
	}
	for t := range c.sent {
		if _, ok := c.lists[t.identity]; !ok {
			delete(c.sent, t)
		}
	}
}

// due returns the lists that have changed, or are due to be resent, for a node.
func (c *connTable) due(now time.Time, node cluster.NodeID) (due []connsRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, l := range c.lists {
		if !l.own {
			continue
		}
		t := c.sent[sentKey{node, id}]
		if t.epoch != l.epoch || t.version != l.version || now.Sub(t.at) >= connsAgain {
			due = append(due, connsRequest{ID: id, Epoch: l.epoch, Version: l.version, Packed: l.packed})
		}
	}
	return due
}

func (c *connTable) markSent(now time.Time, node cluster.NodeID, q connsRequest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sent == nil {
		c.sent = map[sentKey]sentList{}
	}
	c.sent[sentKey{node, q.ID}] = sentList{epoch: q.Epoch, version: q.Version, at: now}
}

// packConns encodes each client address as its length, its bytes and its port.
func packConns(conns []netip.AddrPort) []byte {
	packed := make([]byte, 0, 8*len(conns))
	for _, c := range conns[:min(len(conns), MaxConns)] {
		a := c.Addr().Unmap().WithZone("")
		if !a.IsValid() {
			continue
		}
		b := a.AsSlice()
		packed = append(append(packed, byte(len(b))), b...)
		packed = binary.BigEndian.AppendUint16(packed, c.Port())
	}
	return packed
}

var errConns = errors.New("malformed connection list")

// unpackConns decodes the result of packConns.
func unpackConns(b []byte) ([]netip.AddrPort, error) {
	var conns []netip.AddrPort
	for len(b) > 0 {
		size := int(b[0])
		if len(b) < 1+size+2 || len(conns) == MaxConns {
			return nil, errConns
		}
		a, ok := netip.AddrFromSlice(b[1 : 1+size])
		if !ok {
			return nil, errConns
		}
		conns = append(conns, netip.AddrPortFrom(a, binary.BigEndian.Uint16(b[1+size:])))
		b = b[1+size+2:]
	}
	return conns, nil
}
