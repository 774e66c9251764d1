package remotes

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/tlsfiles"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	probeEvery   = 2 * time.Second
	probeTimeout = 5 * time.Second
	reportAge    = 30 * time.Second // after which another node's report is ignored
)

// A report is a call of peer.ServiceRemotes, in JSON. It replaces the sender's last one.
type report struct {
	Node      cluster.NodeID              `json:"node"`
	Problems  map[cluster.RemoteID]string `json:"problems"`
	Refreshed []cluster.RemoteID          `json:"refreshed,omitempty"`
	received  time.Time
}

// Report records a missing, changed or corrupt object as a problem of its remote.
func (p *Pool) Report(id cluster.RemoteID, err error) { p.tracker(id).reportData(err) }

// Refreshed makes all nodes forget the bad objects of a remote. One that is still bad is
// reported again at its next read.
func (p *Pool) Refreshed(id cluster.RemoteID) {
	p.mu.Lock()
	p.refreshed = append(p.refreshed, id)
	p.mu.Unlock()
	p.tracker(id).reportData(nil)
}

func (p *Pool) takeRefreshed() (ids []cluster.RemoteID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	ids, p.refreshed = p.refreshed, nil
	return ids
}

// Counters returns this node's counts of a remote's requests.
func (p *Pool) Counters(id cluster.RemoteID) map[objstore.Op]Counters {
	return p.tracker(id).snapshot()
}

// Problem returns why a remote fails on this node or another, or "".
func (p *Pool) Problem(id cluster.RemoteID) string {
	if text, _ := p.tracker(id).problem(); text != "" {
		return text
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, node := range slices.Sorted(maps.Keys(p.peers)) {
		if r := p.peers[node]; r.Problems[id] != "" && time.Since(r.received) < reportAge {
			return fmt.Sprintf("on node %s, %s", node, r.Problems[id])
		}
	}
	return ""
}

// Problems returns a problem for each failing remote.
func (p *Pool) Problems() (list problem.List) {
	v, err := p.registry()
	if err != nil {
		return nil
	}
	for _, r := range v.Remotes() {
		if text := p.Problem(r.ID); text != "" {
			list.Add(problem.RemoteFailing, r.Name, "remote %s: %s", r.Name, text)
		}
		if expiry, ok := caProblem(r); ok {
			list = append(list, expiry)
		}
	}
	return list
}

// caProblem describes a CA of a remote that expires soon, or has expired.
func caProblem(r registry.Remote) (_ problem.Problem, ok bool) {
	if r.CA == "" || r.Removed {
		return problem.Problem{}, false
	}
	cas, err := tlsfiles.Authorities("the settings of remote "+r.Name, []byte(r.CA))
	if err != nil { // requests fail if that matters
		return problem.Problem{}, false
	}
	p, ok := cas.Problem(r.Name, time.Now())
	p.Remedy = fmt.Sprintf("Run `hawser remote set %s --ca-file FILE` with the current CAs.", r.Name)
	return p, ok
}

// Handle serves peer.ServiceRemotes.
func (p *Pool) Handle(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	return req.ServeJSON(ctx, p.receive)
}

func (p *Pool) receive(_ context.Context, r report) (peer.NoBody, error) {
	r.received = time.Now()
	for _, id := range r.Refreshed {
		p.tracker(id).reportData(nil)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.peers, func(_ cluster.NodeID, r report) bool { return time.Since(r.received) >= reportAge })
	p.peers[r.Node] = r
	return peer.NoBody{}, nil
}

// Run probes the remotes that fail on this node and reports them to the other nodes, until
// ctx ends. A healthy remote gets no request.
func (p *Pool) Run(ctx context.Context, self cluster.NodeID, e *peer.Endpoint) {
	var last map[cluster.RemoteID]string
	for ctx.Err() == nil {
		if len(last) > 0 {
			wait.Sleep(ctx, probeEvery)
		} else {
			select {
			case <-p.failed:
			case <-ctx.Done():
			}
		}
		v, err := p.registry()
		if err != nil || ctx.Err() != nil {
			continue
		}
		var wg sync.WaitGroup
		round, cancel := context.WithTimeout(ctx, probeTimeout)
		problems := p.probe(round, &wg, v.Remotes(), last)
		if refreshed := p.takeRefreshed(); len(problems)+len(last)+len(refreshed) > 0 {
			broadcast(round, &wg, e, v.Nodes(), report{Node: self, Problems: problems, Refreshed: refreshed})
		}
		wg.Wait()
		cancel()
		last = problems
	}
}

// probe returns this node's problems, logs how they differ from last, and starts a request
// to each failing remote.
func (p *Pool) probe(ctx context.Context, wg *sync.WaitGroup, all []registry.Remote, last map[cluster.RemoteID]string) map[cluster.RemoteID]string {
	problems := map[cluster.RemoteID]string{}
	for _, r := range all {
		t := p.tracker(r.ID)
		text, probe := t.problem()
		switch {
		case text == "" && last[r.ID] != "" && !r.Removed:
			p.log.Info("remote recovered", event.Disk.Attr(), "remote", r.Name)
		case text != "" && last[r.ID] == "":
			p.log.Warn("remote is failing", event.Disk.Attr(), "remote", r.Name, "reason", text)
		}
		if text != "" {
			problems[r.ID] = text
		}
		if probe && r.Removed {
			t.reset()
		} else if probe {
			wg.Go(func() { _, _ = store{pool: p, id: r.ID}.List(ctx, "", objstore.Position{}, 1) }) // the tracker gets the outcome
		}
	}
	return problems
}

func broadcast(ctx context.Context, wg *sync.WaitGroup, e *peer.Endpoint, nodes []registry.Node, r report) {
	for _, n := range nodes {
		if n.ID != r.Node && n.State == registry.NodeUp {
			wg.Go(func() {
				_, _ = e.CallJSON[peer.NoBody](ctx, peer.Target{Addr: n.PeerAddr, Service: peer.ServiceRemotes}, r)
			})
		}
	}
}
