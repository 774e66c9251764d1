package placement

import (
	"context"
	"errors"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// minResponseTimeout is the shortest time without a response after which a node is
// unreachable. It allows for a TCP retransmission.
const minResponseTimeout = 500 * time.Millisecond

// busyResponseTimeout replaces minResponseTimeout for a store with a backlog whose heartbeats are on
// time: a burst can starve a node before any completed put has raised the latency.
const busyResponseTimeout = 2 * time.Second

// responseTimeout returns how long a node may fail to respond. It grows with put latency.
func (p *Placement) responseTimeout() time.Duration {
	return max(minResponseTimeout, p.puts.hedge(p.cfg.Hedge))
}

// unavailable reports whether a store is down, unreachable or failed. Only that, and
// Options.Urgent, justify writing fewer copies.
func (p *Placement) unavailable(id cluster.StoreID) bool {
	if status := p.cfg.Monitor.Status(id); status.Down && status.Full {
		return true // even a local store, which no put would try and find failed
	}
	return !p.up(id) || p.stores.get(id).failed.within(p.cfg.Suspect)
}

// slow reports whether a store is far slower than its peers.
func (p *Placement) slow(id cluster.StoreID) bool { return p.cfg.Monitor.Status(id).Slow }

// HasSlowStore reports whether one of the stores that puts or reads have considered is slow.
func (p *Placement) HasSlowStore() bool {
	for id := range p.stores.m.Range {
		if p.slow(id.(cluster.StoreID)) {
			return true
		}
	}
	return false
}

// diagnose finds out whether a store that has kept a put waiting is slow or has
// failed, and marks it in the second case. It does not block.
func (p *Placement) diagnose(ctx context.Context, id cluster.StoreID, waited time.Duration) {
	st := p.stores.get(id)
	limit := p.cfg.Timeout / 2
	if st.stalled.Load() {
		limit = min(limit, p.responseTimeout())
	}
	if waited >= limit && !st.completed.within(limit) {
		st.stalled.Store(true)
		p.markFailed(id, errStalled)
		return
	}
	if p.cfg.Client.Local(id) || st.responded.within(p.cfg.Hedge) || !st.probing.CompareAndSwap(false, true) {
		return
	}
	go func() {
		defer st.probing.Store(false)
		if err := p.probe(context.WithoutCancel(ctx), id); err != nil {
			p.markFailed(id, err)
		}
	}()
}

var errStalled = errors.New("the disk has stopped completing writes")

// probe returns nil if the node of a store responds. It pings at least twice, so
// that one pause of this process is not mistaken for silence of the other.
func (p *Placement) probe(ctx context.Context, id cluster.StoreID) (err error) {
	const pings = 2
	addr, _ := p.cfg.Map.Addr(id)
	st, begun := p.stores.get(id), time.Now()
	overloaded := func() bool {
		_, heard := p.cfg.Map.Addr(id)
		return heard && st.busy.Load() > cluster.MaxBlob && errors.Is(err, context.DeadlineExceeded) && time.Since(begun) < busyResponseTimeout
	}
	for i := 0; i < pings || overloaded(); i++ {
		ctx, cancel := context.WithTimeout(ctx, p.responseTimeout()/pings)
		err = p.cfg.Monitor.Ping(ctx, addr)
		cancel()
		if err == nil || st.completed.within(time.Since(begun)) {
			st.responded.set()
			return nil
		}
	}
	return err
}

// transient reports whether a put only lost its connection to a node that still
// responds, which happens on a congested link.
func (p *Placement) transient(ctx context.Context, id cluster.StoreID, err error) bool {
	if _, refused := errors.AsType[cluster.Errno](err); refused || p.cfg.Client.Local(id) {
		return false
	}
	return p.probe(context.WithoutCancel(ctx), id) == nil
}

// markFailed makes a store unavailable until it completes a put, or for Config.Suspect.
func (p *Placement) markFailed(id cluster.StoreID, err error) {
	if !p.unavailable(id) {
		p.cfg.Logger.Info("disk unavailable for writes", "store", uint32(id), "err", err)
	}
	st := p.stores.get(id)
	st.failed.set()
	st.suspected.set()
}
