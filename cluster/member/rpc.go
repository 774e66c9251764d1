package member

import (
	"context"
	"crypto/tls"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member/internal/links"
	"github.com/hawserfs/hawser/cluster/member/internal/timekeeper"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/clientnet"
)

// A request is a call to another node's member service. Exactly one of its operations is set.
type request struct {
	Heartbeat *heartbeat `json:"heartbeat,omitempty"`
	Join      *heartbeat `json:"join,omitempty"` // a joining node describes itself as in a heartbeat
	// Replace accompanies Join.
	Replace bool `json:"replace,omitempty"`
	// Any node answers these, not only the leader of group 0.
	Confirm *confirmRequest `json:"confirm,omitempty"`
	Release *releaseRequest `json:"release,omitempty"`
	Expire  *expireRequest  `json:"expire,omitempty"`
	Conns   *connsRequest   `json:"conns,omitempty"`
	Levels  *levelRequest   `json:"levels,omitempty"`
	Locate  *locateRequest  `json:"locate,omitempty"`
	Exports *exportsRequest `json:"exports,omitempty"`
	Trust   *trustRequest   `json:"trust,omitempty"`
	Left    *leftRequest    `json:"left,omitempty"`
	Links   *links.Message  `json:"links,omitempty"`
	Replica *replicaRequest `json:"replica,omitempty"`
	Time    bool            `json:"time,omitempty"`
	// Mount asks a node to follow the volumes' records before it answers.
	Mount   bool                `json:"mount,omitempty"`
	Witness *clientnet.Question `json:"witness,omitempty"`
	// These are for a node that replicates the volumes concerned.
	Cleanup *cleanupRequest `json:"cleanup,omitempty"`
	Inspect *inspectRequest `json:"inspect,omitempty"`
	Load    *loadRequest    `json:"load,omitempty"`
	Prepare *prepareRequest `json:"prepare,omitempty"`
	Size    *inspectRequest `json:"size,omitempty"`
	// Lifecycle is for the leader of group 0.
	Lifecycle *lifecycleRequest `json:"fate,omitempty"`
	// Ended is also for the leader of group 0.
	Ended *endedRequest `json:"ended,omitempty"`
}

// A reply is the response to a request.
type reply struct {
	Table *table `json:"table,omitempty"`
	Ack   *ack   `json:"ack,omitempty"`
	// Every node answers a heartbeat with its own health.
	nodeHealth
	// Conns answers a connsRequest without an epoch.
	Conns []byte `json:"conns,omitempty"`
	// Leader is where to ask instead, if this node does not lead group 0.
	Leader string `json:"leader,omitempty"`
	// Cluster and Peers answer a Join.
	Cluster  string                    `json:"cluster,omitempty"`
	Recovery string                    `json:"recovery,omitempty"`
	Name     string                    `json:"name,omitempty"`
	Peers    map[cluster.NodeID]string `json:"peers,omitempty"`
	Level    cluster.Level             `json:"level,omitempty"`
	Required cluster.Level             `json:"required_level,omitempty"`

	Levels   NodeLevel      `json:"levels,omitzero"`
	Trust    trustReply     `json:"trust,omitzero"`
	Location location       `json:"location,omitzero"` // with Peers
	Links    *links.Message `json:"links,omitempty"`

	Volume      *volumeState `json:"volume,omitempty"`      // answers Inspect
	Files       uint64       `json:"files,omitempty"`       // answers Load
	Bytes       uint64       `json:"bytes,omitempty"`       // answers Size
	ClientState ClientState  `json:"client_state,omitzero"` // answers Prepare

	Time    timekeeper.Reading `json:"time,omitzero"`
	Witness clientnet.Answer   `json:"witness,omitzero"`

	Replica replicaState  `json:"replica,omitzero"`
	Confirm *confirmReply `json:"confirm,omitempty"`
	Expired bool          `json:"expired,omitempty"`
	Done    bool          `json:"done,omitempty"` // a Lifecycle, Ended or Exports request was carried out; yes to Left
}

// askFrom is like askUntil, but calls from the given endpoint.
func askFrom(ctx context.Context, until <-chan struct{}, e *peer.Endpoint, addr string, q request) (reply, error) {
	return e.CallJSON[reply](ctx, peer.Target{Addr: addr, Service: peer.ServiceMember, Stop: until}, q)
}

// beginRequest keeps the groups open until end is called. The context that it returns
// also ends when the node stops.
func (n *Node) beginRequest(ctx context.Context) (_ context.Context, end func(), err error) {
	n.stopping.Lock()
	defer n.stopping.Unlock()
	if n.ctx.Err() != nil {
		return nil, nil, cluster.EAGAIN.Errorf("node %s is stopping", n.cfg.Self)
	}
	n.wg.Add(1)
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(n.ctx, cancel)
	return ctx, func() { stop(); cancel(); n.wg.Done() }, nil
}

func (n *Node) serveEnrollment(ctx context.Context, conn *tls.Conn) error {
	ctx, end, err := n.beginRequest(ctx)
	if err != nil {
		return err
	}
	defer end()
	return n.membership.serveEnrollment(ctx, conn)
}

// serve answers another node's request.
func (n *Node) serve(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	ctx, end, err := n.beginRequest(ctx)
	if err != nil {
		return peer.Reply{}, err
	}
	defer end()
	if len(req.Head) > 0 {
		return peer.Reply{}, n.front.serveMessage(ctx, req)
	}
	return req.ServeJSON(ctx, n.answer)
}

// answer executes the one request that q contains.
func (n *Node) answer(ctx context.Context, q request) (a reply, _ error) {
	if q.Heartbeat != nil {
		n.monitor.exchange(q.Heartbeat, &a)
	}
	zero, err := n.groups.group0()
	switch {
	case err != nil:
		return a, cluster.EAGAIN.Errorf("node %s is not a member of a cluster: use a node that is, or run `hawser status` there", n.cfg.Self)
	case q.Confirm != nil:
		c := n.leader.serveConfirm(zero, *q.Confirm)
		a.Confirm = &c
	case q.Links != nil:
		a.Links = n.links.serve(q.Links)
	case q.Time:
		a.Time = n.clock.Read(n.cfg.Self)
	case q.Witness != nil:
		if w := n.health.clients; w != nil {
			a.Witness = w.Answer(ctx, *q.Witness)
		}
	case q.Release != nil:
		err = n.failover.serveRelease(ctx, *q.Release)
	case q.Expire != nil:
		a.Expired, err = n.front.serveExpire(ctx, *q.Expire)
	case q.Levels != nil:
		a.Levels, err = n.upgrade.serve(ctx, *q.Levels)
	case q.Locate != nil:
		a, err = n.locator.serve(ctx, *q.Locate)
	case q.Exports != nil:
		a.Done = n.exports.serve(ctx, *q.Exports)
	case q.Mount:
		err = n.lifecycle.serveMount(ctx)
	case q.Trust != nil:
		a.Trust, err = n.serveTrust(ctx, *q.Trust)
	case q.Left != nil:
		a.Done, err = n.lifecycle.serveLeft(ctx, *q.Left)
	case q.Cleanup != nil:
		err = n.failover.serveCleanup(ctx, *q.Cleanup)
	case q.Inspect != nil:
		a.Volume, err = n.metadata.serveInspect(ctx, *q.Inspect)
	case q.Load != nil:
		a.Files, err = n.serveLoad(*q.Load)
	case q.Prepare != nil:
		a.ClientState, err = n.mover.servePrepare(ctx, *q.Prepare)
	case q.Size != nil:
		a.Bytes = n.receivedBytes(q.Size.Volume)
	case q.Replica != nil:
		a.Replica = n.opener.replicaState(q.Replica.Group)
	case q.Conns != nil:
		a.Conns = n.sharer.serve(*q.Conns)
	case !zero.group.IsLeader():
		if id, ok := zero.group.Leader(); ok {
			a.Leader, _ = n.locator.resolve(id)
		}
	case q.Ended != nil:
		a.Done = n.leader.serveEnded(zero, *q.Ended)
	case q.Lifecycle != nil:
		err = n.lifecycle.serve(ctx, *q.Lifecycle)
		a.Done = err == nil
	case q.Heartbeat != nil:
		var known bool
		if a.Table, known = n.leader.receive(*q.Heartbeat); known {
			a.Ack = n.leader.acknowledge(ctx, zero, q.Heartbeat)
		}
		a.Table = a.Table.partial(q.Heartbeat.View)
	case q.Join != nil:
		err = n.membership.serveJoin(ctx, *q.Join, q.Replace, &a)
	}
	return a, err
}
