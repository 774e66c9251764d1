package api

import (
	"context"
	"errors"
	"net"
	"path"
	"reflect"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// A Topology tells a Router where the volumes are, and connects it to their nodes. Pools have
// the names of their records, so the default pool is "".
type Topology interface {
	// Layout returns this node's copy of the layout or, if fresh is set, the one at a read index.
	Layout(ctx context.Context, fresh bool) (Layout, error)
	// Pool returns this node's pool, and whether the node replicates that pool's volumes.
	Pool() (name string, replica bool)
	// Dial opens a stream to the admin API of another node that replicates a pool's volumes.
	Dial(ctx context.Context, pool string) (net.Conn, error)
}

// A Layout is the part of group 0 that decides where a call runs.
type Layout struct {
	Volumes []registry.Volume // the live and the deleted ones that have replicas
	Pools   []string          // those that have nodes
	// Resolve cleans a path and follows its junctions.
	Resolve func(path string) string
}

// poolsWithVolumes returns the pools that a call about all volumes must ask, in order.
func (l Layout) poolsWithVolumes() (pools []string) {
	for _, v := range l.Volumes {
		pools = append(pools, v.Pool)
	}
	slices.Sort(pools)
	return slices.Compact(pools)
}

// A Router runs each call where its rule in Endpoints says, so that every call works on every
// node. It invokes the local handler if this node replicates the volumes of the call's pool, and
// otherwise relays the call to a node that does. That node never relays it again.
type Router struct {
	topology Topology
	handlers *Endpoints
}

// NewRouter returns a router for a node's handlers.
func NewRouter(t Topology, handlers *Endpoints) *Router { return &Router{t, handlers} }

// Endpoints returns the routed calls. A handler may use them to reach other pools.
func (rt *Router) Endpoints() *Endpoints {
	e := rt.handlers.Intercept(func(ctx context.Context, c *Call, next func(context.Context) error) error {
		// The caller's consent to a partial result does not extend to the calls that a handler makes.
		missing, ctx := missingHandler(ctx), AllowPartial(ctx, nil)
		if !c.Route.rule.partial {
			missing = nil
		}
		if c.Route.local {
			return next(ctx)
		}
		return rt.route(ctx, c, missing)
	})
	e.Status = rt.status
	return e
}

func (rt *Router) route(ctx context.Context, c *Call, missing func(string)) error {
	layout, err := rt.topology.Layout(ctx, false)
	if err != nil {
		return c.invoke(ctx, rt.handlers) // this node is not a member, as the handler will say
	}
	switch places := c.namedPlaces(); {
	case len(places) > 0:
		return rt.byPlace(ctx, c, places)
	case c.Route.rule.scope == anyPool:
		return rt.inAnyPool(ctx, c, layout)
	}
	return rt.inEveryPool(ctx, c, layout, missing)
}

// byPlace resolves the junctions in the given arguments, and runs the call in the pool of the first.
func (rt *Router) byPlace(ctx context.Context, c *Call, places []place) error {
	layout, err := rt.topology.Layout(ctx, true)
	if err != nil {
		return err
	}
	if places[0].pool {
		return rt.inNamedPool(ctx, c, layout, pathIn(places[0].in(c.args)))
	}
	behindJunction := func(name string) bool { return layout.Resolve(name) != name }
	if ctx.Value(noJunctionsKey{}) != nil && slices.ContainsFunc(c.Paths(), behindJunction) {
		return cluster.EACCES.Errorf("the token may not use a path that is behind a junction")
	}
	typed := path.Clean("/" + pathIn(places[0].in(c.args)))
	first := c.resolve(places[0], layout)
	for _, p := range places[1:] {
		c.resolve(p, layout)
	}
	err = rt.inVolume(ctx, c, layout, places[0], first)
	if !places[0].covered || first.junction == "" || !errors.Is(err, cluster.ENOENT) {
		return err
	}
	// The inner volume has nothing of the kind, but the directory that it covers may have.
	above := path.Dir(first.junction)
	outer := newResolution(above, layout.Resolve(above))
	setPath(places[0].in(c.args), layout.Resolve(above)+typed[len(above):])
	if again := rt.inVolume(ctx, c, layout, places[0], outer); !errors.Is(again, cluster.ENOENT) && !errors.Is(again, cluster.EINVAL) {
		return again
	}
	return err
}

// inVolume runs a call whose first place has been resolved.
func (rt *Router) inVolume(ctx context.Context, c *Call, layout Layout, p place, first resolution) error {
	// A result about a whole volume has paths within it, which must not be taken for full ones.
	if first.junction != "" && !p.typed && !p.volume {
		c.onEvent(func(event reflect.Value, report func()) {
			first.restore(event)
			report()
		})
		defer first.restore(c.result)
	}
	i := slices.IndexFunc(layout.Volumes, func(v registry.Volume) bool { return v.Name == first.volume && v.State == registry.VolumeLive })
	if i < 0 {
		return rt.inAnyPool(ctx, c, layout) // each handler has its own answer to a missing volume
	}
	return rt.inPool(ctx, c, layout.Volumes[i].Pool)
}

func (rt *Router) inNamedPool(ctx context.Context, c *Call, layout Layout, name string) error {
	pool, err := registry.ParsePool(name)
	if err != nil {
		return err
	}
	if !slices.Contains(layout.Pools, pool) {
		return cluster.ENOENT.Errorf("there is no pool %q: `hawser pool list` lists them, and node.pool puts a node in a new one", name)
	}
	return rt.inPool(ctx, c, pool)
}

func (rt *Router) inPool(ctx context.Context, c *Call, pool string) error {
	if own, replica := rt.topology.Pool(); replica && own == pool {
		return c.invoke(ctx, rt.handlers)
	}
	return rt.relay(ctx, c, pool)
}

// inAnyPool runs a call on this node. A data-only node relays it, preferably within its pool.
func (rt *Router) inAnyPool(ctx context.Context, c *Call, layout Layout) error {
	own, _ := rt.topology.Pool()
	err := rt.inPool(ctx, c, own)
	for _, pool := range layout.Pools {
		if Unreachable(err) && pool != own && ctx.Err() == nil {
			err = rt.relay(ctx, c, pool)
		}
	}
	return err
}

// A resolution is the result of following the junctions of a path.
type resolution struct {
	volume   string // that has the path
	junction string // the path by which the caller reached the volume's root; empty if it named the volume
}

func newResolution(typed, resolved string) (r resolution) {
	r.volume, _, _ = strings.Cut(resolved[1:], "/")
	if resolved != typed {
		r.junction = strings.TrimSuffix(typed, resolved[1+len(r.volume):])
	}
	return r
}

// resolve follows the junctions in an argument, and rewrites it if there are any.
func (c *Call) resolve(p place, layout Layout) (r resolution) {
	arg := p.in(c.args)
	typed := path.Clean("/" + pathIn(arg))
	resolved := layout.Resolve(typed)
	if p.parent {
		resolved = path.Join(layout.Resolve(path.Dir(typed)), path.Base(typed))
	}
	r = newResolution(typed, resolved)
	if resolved == typed {
		return r
	}
	if p.volume {
		resolved = resolved[1:]
	}
	if !p.typed {
		setPath(arg, resolved)
	}
	return r
}

// restore makes the paths in a result or an event lead through the junction that the caller
// used. They are the FilePaths, and the string fields named Path or Root.
func (r resolution) restore(v reflect.Value) {
	rewrite := func(v reflect.Value) {
		if rest, ok := strings.CutPrefix(pathIn(v), "/"+r.volume); ok && (rest == "" || rest[0] == '/') {
			setPath(v, r.junction+rest)
		}
	}
	switch kind := v.Kind(); {
	case kind == reflect.Pointer:
		r.restore(v.Elem())
	case kind == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		for i := range v.Len() {
			r.restore(v.Index(i))
		}
	case kind != reflect.Struct:
	case v.Type() == filePathType:
		rewrite(v)
	default:
		for f, field := range v.Fields() {
			switch {
			case !field.CanSet():
			case field.Kind() == reflect.String && (f.Name == "Path" || f.Name == "Root"):
				rewrite(field)
			default:
				r.restore(field)
			}
		}
	}
}
