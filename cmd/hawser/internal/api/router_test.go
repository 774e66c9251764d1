package api

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/internal/problem"
)

// A poolLab has one node in each of the pools a, b and c, with the volumes va, vb and vc. The
// volume vb is also at /va/junction.
type poolLab struct {
	t        *testing.T
	handlers map[string]*Endpoints

	mu      sync.Mutex
	addrs   map[string]string // of the pools that answer
	volumes []registry.Volume
	calls   []string // POOL PATH...
}

// A labNode implements Topology.
type labNode struct {
	*poolLab
	pool     string
	dataOnly bool
}

func (n labNode) Pool() (string, bool) { return n.pool, !n.dataOnly }

func (n labNode) Layout(context.Context, bool) (Layout, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return Layout{Volumes: slices.Clone(n.volumes), Pools: []string{"a", "b", "c"}, Resolve: func(name string) string {
		if rest, ok := strings.CutPrefix(name+"/", "/va/junction/"); ok {
			return path.Join("/vb", rest)
		}
		return name
	}}, nil
}

func (n labNode) Dial(_ context.Context, pool string) (net.Conn, error) {
	n.mu.Lock()
	addr, up := n.addrs[pool]
	n.mu.Unlock()
	if !up {
		return nil, cluster.EAGAIN.Errorf("no node answers")
	}
	return net.Dial("tcp", addr)
}

// newPoolLab starts the nodes. change sets the handlers of each; the others return nothing.
func newPoolLab(t *testing.T, change func(pool string, e *Endpoints)) *poolLab {
	l := &poolLab{t: t, handlers: map[string]*Endpoints{}, addrs: map[string]string{}}
	for i, pool := range []string{"a", "b", "c"} {
		l.volumes = append(l.volumes, registry.Volume{ID: cluster.VolumeID(i + 1), Name: "v" + pool, Pool: pool})
		e := zeroEndpoints()
		change(pool, e)
		l.handlers[pool] = e.Intercept(func(ctx context.Context, c *Call, next func(context.Context) error) error {
			l.mu.Lock()
			l.calls = append(l.calls, pool+" "+strings.Join(c.Paths(), " "))
			l.mu.Unlock()
			return next(ctx)
		})
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		l.addrs[pool] = ln.Addr().String()
		s := serveEndpoints(ln, l.handlers[pool], slog.New(slog.DiscardHandler), []Option{admitRelayed(labNode{poolLab: l, pool: pool})})
		t.Cleanup(func() { _ = s.Close() })
	}
	return l
}

// client returns a client of the admin socket of a node in pool a.
func (l *poolLab) client(dataOnly bool) *Client {
	return newClient("", direct{newHandler(NewRouter(labNode{l, "a", dataOnly}, l.handlers["a"]).Endpoints())})
}

func (l *poolLab) stop(pool string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.addrs, pool)
}

// wantCalls checks the calls that the handlers have got since it was last called.
func (l *poolLab) wantCalls(what string, want ...string) {
	l.t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if slices.Sort(l.calls); !slices.Equal(l.calls, want) {
		l.t.Errorf("%s: the handlers got %q, want %q", what, l.calls, want)
	}
	l.calls = nil
}

func TestEveryCallRunsWhereItsRuleSays(t *testing.T) {
	l := newPoolLab(t, func(string, *Endpoints) {})
	client := l.client(false)
	for _, r := range Routes {
		call := func(place place, value string) {
			c := newCall(r, zeros(r.Type.Ins())[1:])
			if value != "" {
				setPath(place.in(c.args), value)
			}
			if err := c.invoke(t.Context(), &client.Endpoints); err != nil {
				t.Errorf("%s with %q: %v", r.Name, value, err)
			}
		}
		switch call(place{}, ""); {
		case r.rule.scope == anyPool:
			l.wantCalls(r.Name, "a /")
		case r.rule.scope == everyPool:
			l.wantCalls(r.Name, "a /", "b /", "c /")
		default:
			l = newPoolLab(t, func(string, *Endpoints) {}) // a search leaves calls behind
			client = l.client(false)
		}
		for _, p := range r.rule.places {
			if p.pool {
				call(p, "c")
				l.wantCalls(r.Name, "c /")
				continue
			}
			call(p, "/vc/x")
			l.wantCalls(r.Name, "c /vc/x")
			call(p, "/va/junction/x")
			l.wantCalls(r.Name, map[bool]string{false: "b /vb/x", true: "b /va/junction/x"}[p.typed])
			call(p, "/unknown")
			l.wantCalls(r.Name, "a /unknown")
			if p.parent {
				call(p, "/va/junction")
				l.wantCalls(r.Name, "a /va/junction")
			}
		}
	}
}

// A path that no rule names would reach the handler with its junctions, on a node that may lack its volume.
func TestRulesNameAllPaths(t *testing.T) {
	unrouted := map[string]string{
		"CheckClass.Path": "ignored", "CheckCopyDestination.Path": "only compared",
		"AddJunction.Volume": "only in group 0", "DeleteVolume.Volume": "only in group 0", "UndeleteVolume.Volume": "only in group 0",
		"VerifyBackups.Volume": "ignored", "PruneBackups.Volume": "ignored", "VerifyBackups.Target": "ignored", "PruneBackups.Target": "ignored",
		"MaintainBackups.Target": "ignored",
	}
	for _, r := range Routes {
		names := slices.Clone(r.query)
		if r.hasBody() {
			for _, f := range reflect.VisibleFields(r.params[0]) {
				names = append(names, f.Name)
			}
		}
		for _, name := range names {
			name, _, _ = strings.Cut(name, "=")
			if r.local || unrouted[r.Name+"."+name] != "" || !slices.Contains([]string{"path", "volume", "target", "destination"}, strings.ToLower(name)) {
				continue
			}
			p, err := r.parsePlace(name)
			if err == nil && !slices.ContainsFunc(r.rule.places, func(x place) bool { return x.arg == p.arg && slices.Equal(x.field, p.field) }) {
				t.Errorf(`the "on" tag of %s does not name %s`, r.Name, name)
			}
		}
	}
}

func TestRelayedStreamKeepsJunctionInPaths(t *testing.T) {
	l := newPoolLab(t, func(pool string, e *Endpoints) {
		e.RollBack = func(_ context.Context, req RollbackRequest, report func(RollbackProgress)) (Rollback, error) {
			report(RollbackProgress{Undo: pool})
			return Rollback{Losses: []FilePath{NewFilePath(req.Exact() + "/f"), NewFilePath("/vb2/f")}}, nil
		}
	})
	var events []string
	r, err := l.client(false).RollBack(t.Context(), RollbackRequest{FilePath: NewFilePath("/va/junction/\xff")}, func(p RollbackProgress) { events = append(events, p.Undo) })
	want := []FilePath{NewFilePath("/va/junction/\xff/f"), NewFilePath("/vb2/f")}
	if err != nil || !reflect.DeepEqual(r.Losses, want) || !slices.Equal(events, []string{"b"}) {
		t.Errorf("got %q, the events %q and %v", r.Losses, events, err)
	}
	l.wantCalls("rollback", "b /vb/\xff")
}

func TestSilentPool(t *testing.T) {
	var routed *Endpoints
	l := newPoolLab(t, func(pool string, e *Endpoints) {
		e.Volumes = func(context.Context) ([]Volume, error) { return []Volume{{Name: "v" + pool}}, nil }
		e.SafeToStop = func(context.Context, string) (Consequences, error) {
			return Consequences{Reasons: []string{"quorum", pool}}, nil
		}
		e.BreakLock = func(context.Context, string) (Lock, error) {
			if pool != "c" {
				return Lock{}, cluster.ENOENT
			}
			return Lock{Volume: "vc"}, nil
		}
		e.RemoveRemote = func(ctx context.Context, _ RemoteRequest) (Remote, error) {
			_, err := routed.Volumes(ctx)
			return Remote{}, err
		}
		e.Status = func(context.Context) (s Status, _ error) {
			s.Cluster.Self, s.Pools = cluster.NodeID("n"+pool), []Pool{{Name: "a"}, {Name: "b", Volumes: []string{"vb"}}, {Name: "c"}}
			s.Cluster.Volumes = []member.VolumeStatus{{Name: "v" + pool, Pool: pool, Files: 7}, {Name: "moving", Pool: "other"}}
			s.Cluster.Report(problem.DataUnavailable.New("v"+pool, "v%s is lost", pool))
			return s, nil
		}
	})
	routed = NewRouter(labNode{poolLab: l, pool: "a"}, l.handlers["a"]).Endpoints()
	c := l.client(false)
	if got, err := c.SafeToStop(t.Context(), "n"); err != nil || fmt.Sprint(got.Reasons) != "[quorum a b c]" {
		t.Errorf("got %q, %v", got.Reasons, err)
	}

	l.stop("b")
	var missing []string
	ctx := AllowPartial(t.Context(), func(reason string) { missing = append(missing, reason) })
	if list, err := c.Volumes(ctx); err != nil || len(list) != 2 || len(missing) != 1 || !strings.Contains(missing[0], "pool b") {
		t.Errorf("a partial list: got %v without %q, %v", list, missing, err)
	}
	refused := func(_ any, err error) {
		t.Helper()
		if !errors.Is(err, cluster.EAGAIN) || !strings.Contains(err.Error(), "pool b") {
			t.Errorf("got %v, want an error that names pool b", err)
		}
	}
	refused(c.Volumes(t.Context()))
	refused(c.SafeToStop(ctx, "n"))
	refused(c.DiskNeeded(ctx, DiskRequest{}))
	refused(c.RemoveRemote(ctx, RemoteRequest{}))
	if lock, err := c.BreakLock(ctx, "id"); err != nil || lock.Volume != "vc" {
		t.Errorf("a search: got %+v, %v", lock, err)
	}
	s, err := c.Status(ctx)
	want := []string{"va is lost", "the state of the volumes [vb] is unknown, because no node of pool b responds", "node nc reports: vc is lost"}
	if err != nil || !slices.Equal(s.Cluster.Problems, want) || len(s.Cluster.Volumes) != 2 || s.Pools[1].Error == "" || s.Pools[2].Files != 7 {
		t.Errorf("got %+v, %v", s, err)
	}

	// A data-only node uses another pool while its own is down.
	l.stop("a")
	l.mu.Lock()
	l.calls = nil
	l.mu.Unlock()
	if _, err := l.client(true).Remotes(ctx); err != nil {
		t.Error(err)
	}
}

func TestSafetyCheckCoversMovingVolume(t *testing.T) {
	var l *poolLab
	move := sync.OnceFunc(func() { l.volumes[2].Pool = "a" })
	asked := make(chan struct{}, 8)
	l = newPoolLab(t, func(pool string, e *Endpoints) {
		e.DiskNeeded = func(context.Context, DiskRequest) (c Consequences, _ error) {
			if pool == "c" { // it answers after pool a, and its volume has just gone there
				<-asked
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			if pool == "c" {
				move()
			}
			if l.volumes[2].Pool == pool {
				c.Reasons = []string{"vc"}
			}
			if pool == "a" {
				asked <- struct{}{}
			}
			return c, nil
		}
	})
	if c, err := l.client(false).DiskNeeded(t.Context(), DiskRequest{}); err != nil || len(c.Reasons) != 1 {
		t.Errorf("got %q, %v; want the reason of the volume that moved", c.Reasons, err)
	}
}

func TestNodeRefusesCallForAnotherPool(t *testing.T) {
	l := newPoolLab(t, func(string, *Endpoints) {})
	l.addrs["b"] = l.addrs["c"]
	if _, err := l.client(false).SafeToStop(t.Context(), "n"); !errors.Is(err, cluster.EAGAIN) {
		t.Errorf("got %v, want EAGAIN", err)
	}
}

func TestInvalidPoolIsNotTheDefault(t *testing.T) {
	l := newPoolLab(t, func(string, *Endpoints) {})
	if _, err := l.client(false).CreateVolume(t.Context(), Volume{Name: "v", Pool: "."}); !errors.Is(err, cluster.EINVAL) {
		t.Errorf("got %v, want EINVAL", err)
	}
	l.wantCalls("create")
}

// The HTTP server recovers from a panic only in the goroutine of the request.
func TestPanicOfHandlerReachesCaller(t *testing.T) {
	l := newPoolLab(t, func(pool string, e *Endpoints) {
		if pool == "a" {
			e.Volumes = func(context.Context) ([]Volume, error) { panic("bug") }
		}
	})
	defer func() {
		if p := recover(); p != "bug" {
			t.Errorf("got the panic %v", p)
		}
	}()
	_, _ = NewRouter(labNode{poolLab: l, pool: "a"}, l.handlers["a"]).Endpoints().Volumes(t.Context())
}

// The gateway may have checked a token's path before the junction was added.
func TestRouterFollowsNoJunctionForATreeToken(t *testing.T) {
	l := newPoolLab(t, func(string, *Endpoints) {})
	c := l.client(false)
	c.http.Transport = headerTransport{c.http.Transport, func(h http.Header) error {
		h.Set(noJunctionsHeader, "1")
		return nil
	}}
	for to, want := range map[string]error{"/va/b": nil, "/va/junction/b": cluster.EACCES} {
		if err := c.MoveTree(t.Context(), MoveTreeRequest{NewFilePath("/va/a"), NewFilePath(to)}); !errors.Is(err, want) {
			t.Errorf("a move to %s: got %v, want %v", to, err, want)
		}
	}
	l.wantCalls("the moves", "a /va/a /va/b")
}
