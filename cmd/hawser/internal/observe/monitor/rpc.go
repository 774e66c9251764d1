package monitor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/eventlog"
)

// callTimeout limits how long an unresponsive node delays a report.
const callTimeout = 2 * time.Second

// A Missing node did not contribute to a report.
type Missing struct {
	Node  cluster.NodeID `json:"node"`
	Error string         `json:"error"`
}

// A method is a peer call. Its head is the name, and its request and reply are JSON.
type method[Q, R any] struct {
	name    string
	execute func(*Monitor, Q) (R, error)
}

var (
	topMethod     = method[topRequest, topReply]{"top", (*Monitor).localTop}
	clientsMethod = method[struct{}, []clientTotals]{"clients", (*Monitor).localClients}
	historyMethod = method[time.Time, []Point]{"history", (*Monitor).localHistory}
	eventsMethod  = method[eventlog.Query, eventlog.Page]{"events", (*Monitor).localEvents}
	shareMethod   = method[[]eventlog.Event, struct{}]{"share", (*Monitor).receiveEvents}
	diskMethod    = method[diskRequest, diskReply]{"disk", (*Monitor).localDisk}
)

var errActivityOff = errors.New("nfs.activity is off")

func (m *Monitor) handle(_ context.Context, req *peer.Request) (peer.Reply, error) {
	switch string(req.Head) {
	case topMethod.name:
		return topMethod.serve(m, req.Body)
	case clientsMethod.name:
		return clientsMethod.serve(m, req.Body)
	case historyMethod.name:
		return historyMethod.serve(m, req.Body)
	case eventsMethod.name:
		return eventsMethod.serve(m, req.Body)
	case shareMethod.name:
		return shareMethod.serve(m, req.Body)
	case hostMethod.name:
		return hostMethod.serve(m, req.Body)
	case jobsMethod.name:
		return jobsMethod.serve(m, req.Body)
	case diskMethod.name:
		return diskMethod.serve(m, req.Body)
	}
	return peer.Reply{}, cluster.ENOTSUP
}

// serve executes a call. The reply's head is the error, if any.
func (f method[Q, R]) serve(m *Monitor, body []byte) (peer.Reply, error) {
	var q Q
	if json.Unmarshal(body, &q) != nil {
		return peer.Reply{}, cluster.EINVAL
	}
	r, err := f.execute(m, q)
	if err != nil {
		return peer.Reply{Head: []byte(err.Error())}, nil
	}
	body, err = json.Marshal(r)
	return peer.Reply{Body: [][]byte{body}}, err
}

func (f method[Q, R]) call(ctx context.Context, m *Monitor, node Node, q Q) (r R, _ error) {
	if node.ID == m.cfg.Self {
		return f.execute(m, q)
	}
	if m.cfg.Catalog.Level() < cluster.Level5 {
		return r, errors.New("asking another node needs feature level 5: upgrade every node, then run `hawser upgrade finish`")
	}
	body, err := json.Marshal(q)
	if err != nil {
		return r, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	reply, err := m.cfg.Peer.Call(ctx, node.Addr, peer.ServiceMonitor, cluster.ClusterGroup, []byte(f.name), body)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("no answer within %v", callTimeout)
	}
	if err != nil {
		return r, err
	}
	defer reply.Release()
	if len(reply.Head) > 0 {
		return r, errors.New(string(reply.Head))
	}
	err = json.Unmarshal(reply.Body, &r)
	return r, err
}

type answer[R any] struct {
	node  Node
	reply R
}

// gather calls nodes in parallel. Both results keep their order.
func (f method[Q, R]) gather(ctx context.Context, m *Monitor, nodes []Node, q Q) (answers []answer[R], missing []Missing) {
	replies, errs := make([]R, len(nodes)), make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() { replies[i], errs[i] = f.call(ctx, m, node, q) })
	}
	wg.Wait()
	missing = []Missing{}
	for i, node := range nodes {
		if errs[i] != nil {
			missing = append(missing, Missing{node.ID, errs[i].Error()})
		} else {
			answers = append(answers, answer[R]{node, replies[i]})
		}
	}
	return answers, missing
}

// nodes returns all nodes, sorted by name.
func (m *Monitor) nodes() []Node {
	nodes := append([]Node{{ID: m.cfg.Self}}, m.cfg.Catalog.Peers()...)
	slices.SortFunc(nodes, func(a, b Node) int { return cmp.Compare(a.ID, b.ID) })
	return nodes
}
