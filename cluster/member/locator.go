package member

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

// A locator finds nodes whose peer address has changed. It needs no quorum, since
// group 0 may have none until the nodes find each other.
//
// A node announces its address to all others while it has no leader or group 0
// records another address. Receivers prefer the announced address to the recorded
// one. Raft then reconnects, and the node's heartbeats update the record.
type locator struct {
	*env
	local  *nodeFile
	groups *groupSet

	isClone   atomic.Bool // this node is a clone of a member
	isRemoved atomic.Bool // a member has said that this node was removed

	mu     sync.Mutex
	moved  map[cluster.NodeID]announced // addresses that group 0 does not have yet
	clones map[string]sighting          // by address
}

type announced struct {
	addr string
	at   time.Time
}

// A location is a node's own statement of its address.
type location struct {
	Cluster     string         `json:"cluster"`
	Node        cluster.NodeID `json:"node"`
	Incarnation string         `json:"incarnation"`
	Process     string         `json:"process"`
	Addr        string         `json:"addr"`
}

// A locateRequest asks for the receiver's location and the addresses that it uses.
type locateRequest struct {
	From *location `json:"from,omitempty"`
	// Clone replaces From if the sender knows that it is a clone.
	Clone *location `json:"clone,omitempty"`
}

const (
	announceEvery   = time.Second
	announceTimeout = 3 * time.Second
	// oldAddressTimeout bounds the check that a node has left its previous address.
	oldAddressTimeout = time.Second
	// announcedFor is how long an announcement overrides a working group 0.
	announcedFor    = 15 * time.Second
	locateWarnEvery = 30 * time.Second
)

// lookup returns a node's announced address.
func (l *locator) lookup(id cluster.NodeID) (string, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a, ok := l.moved[id]
	return a.addr, ok
}

func (l *locator) self() *location {
	id := l.local.get()
	return &location{Cluster: id.peerID(), Node: l.cfg.Self, Incarnation: id.Incarnation, Process: l.process, Addr: l.cfg.PeerAddr}
}

// saved returns the addresses in node.json. The caller must not change the map.
func (l *locator) saved() map[cluster.NodeID]string {
	return l.local.get().Peers
}

// previous returns this node's address in group 0, and whether that is outdated.
func (l *locator) previous(r registry.View) (addr string, moved bool) {
	node, ok := r.Node(l.cfg.Self)
	if !ok { // after a crash, the record may be only in the log until there is a quorum
		node.PeerAddr, ok = l.saved()[l.cfg.Self]
	}
	return node.PeerAddr, ok && node.State != registry.NodeRemoved && node.PeerAddr != l.cfg.PeerAddr
}

func (l *locator) run() {
	var moving bool
	var warned time.Time
	var durable int     // the number of nodes in the flushed state of group 0
	var current *roster // node.json has its addresses
	for delay := time.Duration(0); wait.Sleep(l.ctx, delay); delay = announceEvery {
		if l.isClone.Load() {
			l.announceClone()
			continue
		}
		zero, err := l.groups.group0()
		if err != nil {
			continue
		}
		r := registry.View{Reader: zero.machine.Reader()}
		old, moved := l.previous(r)
		switch {
		case moved && !moving:
			l.log.Info("peer address changed; announcing it to the cluster", "old", old, "new", l.cfg.PeerAddr)
			warned = time.Now().Add(announceTimeout - locateWarnEvery)
		case moving && !moved:
			l.log.Info("rejoined the cluster at the new peer address", "addr", l.cfg.PeerAddr)
		}
		moving = moved
		_, led := zero.group.Leader()
		if moved || !led {
			if err := l.announce(r, moved); moved && time.Since(warned) >= locateWarnEvery && l.ctx.Err() == nil {
				warned = time.Now()
				l.log.Warn("the cluster has not recorded the new peer address; a quorum must be able to reach it. "+
					"If the other nodes moved too, run `hawser cluster join ADDRESS` here with the new address of one of them",
					"addr", l.cfg.PeerAddr, "err", err)
			}
		}
		// Without a quorum, a restarted node has only its flushed state to tell which peers it misses.
		ro := l.groups.roster(r)
		if n := len(ro.nodes); n != durable {
			if _, _, err := zero.machine.Flush(); err == nil {
				durable = n
			}
		}
		settled := led && !l.hasAnnouncements()
		if settled && ro == current {
			continue
		}
		err = l.save(r, led)
		l.record(runner.Task{Name: "saving peer addresses"}, err)
		current = nil
		if settled && err == nil {
			current = ro
		}
	}
}

func (l *locator) hasAnnouncements() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.moved) > 0
}

// randomContacts is how many nodes besides the voters a node of a large cluster asks in one round.
const randomContacts = 3

// contacts returns those of some nodes that this one asks while group 0 has no leader. All nodes ask
// at once, so of many it takes only the voters and a few others, which differ every time.
func (l *locator) contacts(ids []cluster.NodeID) []cluster.NodeID {
	if len(ids) <= meshNodes {
		return ids
	}
	var voters []cluster.NodeID
	if zero, err := l.groups.group0(); err == nil {
		members, _ := zero.group.Members() // the others suffice in the end
		voters = votersOf(members)
	}
	var chosen []cluster.NodeID
	for turn, i := range rand.Perm(len(ids)) {
		if turn < randomContacts || slices.Contains(voters, ids[i]) {
			chosen = append(chosen, ids[i])
		}
	}
	return chosen
}

// addresses returns the address in use for each member.
func (l *locator) addresses(r registry.View) map[cluster.NodeID]string {
	addrs := map[cluster.NodeID]string{}
	for _, node := range currentNodes(r) {
		addrs[node.ID], _ = l.resolve(node.ID)
	}
	return addrs
}

// save keeps the addresses in node.json current. Without a leader, group 0's
// records may be older than that file, and only fill its gaps.
func (l *locator) save(r registry.View, led bool) error {
	peers := map[cluster.NodeID]string{}
	maps.Copy(peers, l.saved())
	for _, node := range r.Nodes() {
		if node.State == registry.NodeRemoved {
			delete(peers, node.ID)
		} else if led || peers[node.ID] == "" {
			peers[node.ID] = node.PeerAddr
		}
	}
	l.mu.Lock()
	for id, a := range l.moved {
		if led && (a.addr == peers[id] || time.Since(a.at) > announcedFor) {
			delete(l.moved, id)
		} else {
			peers[id] = a.addr
		}
	}
	l.mu.Unlock()
	if maps.Equal(peers, l.saved()) {
		return nil
	}
	return l.local.update(func(id *identity) { id.Peers = peers })
}

// announce exchanges locations with every known address, and then with the
// addresses that those nodes use. Unless this node has moved, it asks only its contacts among them.
func (l *locator) announce(r registry.View, moved bool) error {
	var faults []error
	tried := map[string]bool{l.cfg.PeerAddr: true}
	lists := []map[cluster.NodeID]string{l.addresses(r), l.saved()}
	for range 2 {
		untried := map[cluster.NodeID][]string{}
		for _, list := range lists {
			for id, addr := range list {
				if id != l.cfg.Self && !tried[addr] {
					tried[addr], untried[id] = true, append(untried[id], addr)
				}
			}
		}
		ids := slices.Collect(maps.Keys(untried))
		if !moved {
			ids = l.contacts(ids)
		}
		var addrs []string
		for _, id := range ids {
			addrs = append(addrs, untried[id]...)
		}
		slices.Sort(addrs)
		lists = make([]map[cluster.NodeID]string, len(addrs))
		errs := make([]error, len(addrs))
		var wg sync.WaitGroup
		for i, addr := range addrs {
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(l.ctx, announceTimeout)
				defer cancel()
				lists[i], errs[i] = l.exchange(ctx, r, addr)
			})
		}
		wg.Wait()
		faults = append(faults, errs...)
	}
	return errors.Join(faults...)
}

// exchange trades locations with the node at addr, and returns the addresses that it uses.
func (l *locator) exchange(ctx context.Context, r registry.View, addr string) (map[cluster.NodeID]string, error) {
	a, err := l.ask(ctx, addr, request{Locate: &locateRequest{From: l.self()}})
	if err != nil {
		l.learnFromRefusal(addr, err)
		return nil, err
	}
	return a.Peers, l.accept(ctx, r, &a.Location)
}

func (l *locator) serve(ctx context.Context, q locateRequest) (reply, error) {
	if l.isClone.Load() {
		return reply{}, cluster.EAGAIN.Errorf("a clone of node %s answers at %s", l.cfg.Self, l.cfg.PeerAddr)
	}
	r, err := l.groups.Registry()
	if err == nil && q.From != nil {
		err = l.accept(ctx, r, q.From)
	}
	if err == nil && q.From != nil {
		err = l.refuseBorrowedAddress(ctx, r, q.From)
	}
	if err != nil {
		return reply{}, err
	}
	if q.Clone != nil && len(q.Clone.Addr) <= registry.MaxAddr {
		l.noteClone(q.Clone)
	}
	return reply{Location: *l.self(), Peers: l.addresses(r)}, nil
}

// accept starts using a member's announced address.
func (l *locator) accept(ctx context.Context, r registry.View, from *location) error {
	node, recorded := r.Node(from.Node)
	old, known := l.resolve(from.Node)
	incarnation, err := parseUUID(from.Incarnation)
	switch {
	case err != nil || from.Addr == "" || len(from.Addr) > registry.MaxAddr:
		return cluster.EINVAL.Errorf("malformed address announcement from node %q", from.Node)
	case !known || from.Cluster != l.self().Cluster:
		return l.errUnknown(from)
	case recorded && (node.State == registry.NodeRemoved || node.Incarnation != incarnation):
		return l.refuseStranger(ctx, node, incarnation, from)
	}
	if old != from.Addr {
		if err := l.refuseClone(ctx, old, from); err != nil {
			return err
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		l.log.Info("node announced a new peer address", "peer", from.Node, "old", old, "new", from.Addr)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if from.Addr == node.PeerAddr {
		delete(l.moved, from.Node)
	} else {
		l.moved[from.Node] = announced{from.Addr, time.Now()}
	}
	return nil
}

// introduce connects this member to the one at addr. It reports whether this node
// has moved and addr now knows: Join then does not wait for a quorum, which may
// need other nodes to be introduced first.
func (l *locator) introduce(ctx context.Context, r registry.View, addr string) (done bool, err error) {
	_, moved := l.previous(r)
	switch _, err := l.exchange(ctx, r, addr); {
	case errors.Is(err, cluster.EEXIST), errors.Is(err, cluster.ECONFLICT):
		return false, err
	case err != nil:
		return false, nil // the ordinary join that follows gives the reason
	}
	return moved, l.save(r, false)
}

// resolve returns the address of a node's peer endpoint.
func (l *locator) resolve(id cluster.NodeID) (string, bool) {
	if id == l.cfg.Self {
		return l.cfg.PeerAddr, true
	}
	if addr, ok := l.lookup(id); ok {
		return addr, true
	}
	addr := l.local.get().Peers[id]
	if zero, err := l.groups.group0(); err == nil {
		if node, ok := (registry.View{Reader: zero.machine.Reader()}).Node(id); ok {
			addr = node.PeerAddr
		}
	}
	return addr, addr != ""
}

// askLeader sends a request to the leader of group 0, or calls here if this node leads. It waits
// while there is no leader.
func (l *locator) askLeader(ctx context.Context, q request, here func() error) error {
	for {
		zero, err := l.groups.group0()
		if err != nil {
			return err
		}
		if zero.group.IsLeader() {
			return here()
		}
		if id, ok := zero.group.Leader(); ok {
			if addr, ok := l.resolve(id); ok {
				a, err := l.ask(ctx, addr, q)
				if err != nil || a.Done {
					return err
				}
			}
		}
		if !wait.Sleep(ctx, 50*time.Millisecond) {
			return fmt.Errorf("the cluster has no leader: a quorum of its nodes must be up and connected: %w", ctx.Err())
		}
	}
}
