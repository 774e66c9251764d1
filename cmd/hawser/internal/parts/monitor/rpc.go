package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/hook"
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
	timeout time.Duration
}

// withTimeout returns the method with another limit than callTimeout.
func (f method[Q, R]) withTimeout(timeout time.Duration) method[Q, R] {
	f.timeout = timeout
	return f
}

var (
	topMethod     = newMethod("top", (*Monitor).localTop)
	clientsMethod = newMethod("clients", (*Monitor).localClients)
	historyMethod = newMethod("history", (*Monitor).localHistory)
	eventsMethod  = newMethod("events", (*Monitor).localEvents)
	shareMethod   = newMethod("share", (*Monitor).receiveEvents)
	diskMethod    = newMethod("disk", (*Monitor).localDisk)
)

var errActivityOff = errors.New("nfs.activity is off")

// handlers serves the methods, by name.
var handlers = map[string]func(context.Context, *Monitor, *peer.Request) (peer.Reply, error){}

// newMethod registers a method. It must be called while the package is initialized.
func newMethod[Q, R any](name string, execute func(*Monitor, Q) (R, error)) method[Q, R] {
	handlers[name] = func(ctx context.Context, m *Monitor, req *peer.Request) (peer.Reply, error) {
		return req.ServeJSON(ctx, func(_ context.Context, q Q) (R, error) {
			r, err := execute(m, q)
			if err != nil {
				return r, peer.TextError(err.Error())
			}
			return r, nil
		})
	}
	return method[Q, R]{name, execute, callTimeout}
}

func (m *Monitor) handle(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	if serve := handlers[string(req.Head)]; serve != nil {
		return serve(ctx, m, req)
	}
	return peer.Reply{}, cluster.ENOTSUP
}

func (f method[Q, R]) call(ctx context.Context, m *Monitor, node Node, q Q) (r R, _ error) {
	if node.ID == m.cfg.Self {
		return f.execute(m, q)
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, f.timeout)
	defer cancel()
	r, err := m.cfg.Peer.CallJSON[R](ctx, peer.Target{Addr: node.Addr, Service: peer.ServiceMonitor, Head: []byte(f.name)}, q)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("no answer within %v", time.Since(began).Round(time.Second)) // another deadline may be earlier
	}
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

var healthMethod = newMethod("health", func(m *Monitor, q hook.Question) (hook.Answer, error) {
	return m.cfg.Health(q)
}).withTimeout(hook.AskTimeout)

// HealthPeers implements hook.AnnouncerConfig.Peers.
func (m *Monitor) HealthPeers() (peers []hook.Peer) {
	for _, node := range m.cfg.Catalog.Peers() {
		ask := func(ctx context.Context, q hook.Question) (hook.Answer, error) {
			return healthMethod.call(ctx, m, node, q)
		}
		peers = append(peers, hook.Peer{Node: node.ID, Ask: ask})
	}
	return peers
}
