package placement

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/segment"
)

// A large blob leaves this node once. The remote members form a chain, and each forwards
// the blob to the next. Every hop is a call of its own, so every member has its own result.
//
// A hop that fails or stalls does not show who is at fault. Its member then gets the blob
// directly, under the same id, and only direct puts and pings decide a store's health.

const (
	// minChained is the smallest blob for which bandwidth outweighs an extra hop's latency.
	minChained = 64 << 10
	// routeRetry is how long a route is avoided after a failure.
	routeRetry = 10 * time.Second
)

// A Relay has one store's node forward a blob to another store; *blob.Relay is one.
type Relay interface {
	Forward(context.Context, *blob.ForwardRequest) (segment.Usage, error)
}

// A route is the history of forwarding from one store to another.
type route struct{ completed, failed stamp }

func (s *stores) route(from, to cluster.StoreID) *route {
	key := [2]cluster.StoreID{from, to}
	v, ok := s.routes.Load(key)
	if !ok {
		v, _ = s.routes.LoadOrStore(key, new(route))
	}
	return v.(*route)
}

// A hop delivers one member's copy through another member.
type hop struct {
	source   int // index of the member that forwards
	from, to blob.Source
	route    *route
	ctx      context.Context
	cancel   context.CancelCauseFunc
	bypassed stamp // a direct put replaced it
	// sourceDone is the attempt's age at the first review after the source had its copy.
	sourceDone time.Duration
}

// active reports whether the member still expects its copy from another. h may be nil.
func (h *hop) active() bool { return h != nil && !h.bypassed.isSet() }

// chain returns each member's hop, or nil for a member that gets a direct put.
func (w *put) chain(ctx context.Context, members []cluster.StoreID) []*hop {
	p, hops := w.p, make([]*hop, len(members))
	if w.coded != nil || w.len < minChained {
		return hops
	}
	order := p.chainOrder(members)
	for last, i := 0, 1; i < len(order); i++ {
		from, to := order[last], order[i]
		if r := p.stores.route(from.Store, to.Store); !r.failed.within(routeRetry) {
			h := &hop{source: slices.Index(members, from.Store), from: from, to: to, route: r}
			h.ctx, h.cancel = context.WithCancelCause(ctx)
			hops[slices.Index(members, to.Store)] = h
		}
		if to.Addr != from.Addr { // a node forwards the copy that it got over the network
			last = i
		}
	}
	return hops
}

// chainOrder returns the healthy remote members in the cyclic order of their addresses, after the
// local member or else from a random one. All writers thus send around one ring. A random start
// puts twice as many connections on each link and leaves links idle between blobs, which costs
// throughput where the links are the limit (TestAgainstLinkRate).
func (p *Placement) chainOrder(members []cluster.StoreID) []blob.Source {
	order := make([]blob.Source, 0, len(members))
	for _, id := range members {
		healthy := !p.stores.get(id).failed.isSet() && !p.slow(id)
		if addr, up := p.cfg.Map.Addr(id); up && healthy && !p.cfg.Client.Local(id) {
			order = append(order, blob.Source{Store: id, Addr: addr})
		}
	}
	if len(order) < 2 {
		return order
	}
	slices.SortFunc(order, func(a, b blob.Source) int { return cmp.Compare(a.Addr, b.Addr) })
	var start string
	if local := slices.IndexFunc(members, p.cfg.Client.Local); local >= 0 && !p.cfg.SpreadChains {
		start, _ = p.cfg.Map.Addr(members[local])
	} else {
		start = order[p.cfg.Rand(len(order))].Addr
	}
	first := max(0, slices.IndexFunc(order, func(s blob.Source) bool { return s.Addr >= start }))
	return slices.Concat(order[first:], order[:first])
}

// forward runs the hop of member i. If the hop is no longer active afterwards, the
// caller must send the copy itself.
func (w *put) forward(ctx context.Context, a *attempt, i int, o blob.PutOptions) (segment.Usage, error) {
	h := a.hops[i]
	u, err := w.p.cfg.Relay.Forward(h.ctx, &blob.ForwardRequest{
		Key: w.key(a, i), Options: o, Len: uint32(w.len), CRC: w.sums.Whole(w.len), From: h.from, To: h.to,
	})
	switch {
	case err == nil:
		h.route.completed.set()
		return u, nil
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		h.route.failed.set()
		return u, err
	case ctx.Err() != nil, a.failed.Load():
		return u, err
	case !errors.Is(err, blob.ErrRelayBusy):
		if !h.route.failed.within(routeRetry) {
			w.p.cfg.Logger.Info("failed to forward a replica; sending replicas directly",
				"from", uint32(h.from.Store), "to", uint32(h.to.Store), "err", cmp.Or(context.Cause(h.ctx), err))
		}
		h.route.failed.set()
	}
	h.bypassed.set()
	return u, err
}

// cancelHopsFrom ends the hops that wait for a member that has failed.
func (a *attempt) cancelHopsFrom(i int) {
	for _, h := range a.hops {
		if h != nil && h.source == i {
			h.cancel(nil)
		}
	}
}

var errRouteStalled = errors.New("forwarding has stalled")

// bypassStalled ends each hop whose source has its copy but whose route delivers nothing.
// A hop gets four times the time that its source needed, between least and most.
func (a *attempt) bypassStalled(least, most time.Duration) {
	for _, h := range a.hops {
		if !h.active() || !a.done[h.source].Load() {
			continue
		}
		h.sourceDone = cmp.Or(h.sourceDone, a.age())
		limit := max(least, min(4*h.sourceDone, most))
		if a.age()-h.sourceDone >= limit && !h.route.completed.within(limit) {
			h.cancel(errRouteStalled)
		}
	}
}

// directWait returns how long member i has kept a direct put waiting.
func (a *attempt) directWait(i int) time.Duration {
	switch h := a.hops[i]; {
	case h == nil:
		return a.age()
	case h.active():
		return 0
	default:
		return time.Duration(now() - h.bypassed.at.Load())
	}
}

// slow returns the pending members that are not just waiting for their source.
func (a *attempt) slow() (ids []cluster.StoreID) {
	for i, h := range a.hops {
		if !a.done[i].Load() && (!h.active() || a.done[h.source].Load()) {
			ids = append(ids, a.set.Members[i])
		}
	}
	return ids
}
