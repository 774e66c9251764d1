package failover

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd"
)

// An NFSv3 client reclaims all its locks when it is told of a recovery, and forgets those that it is refused. Group 0
// records each notice, but for a client whose locks the recovery has dropped only once that client has begun to reclaim.
//
// A client without such a record has missed the grace period. It may reclaim only what it still holds, and what a later
// recovery drops, and only such a recovery calls it. If it asks for another lock, it is told outside a grace period,
// so that it forgets its lost locks. From then on it is like any other client.

// maxNotices bounds the notices in flight. One to a vanished host on the local network occupies an entry of
// the kernel's neighbor table for 3 s, and that table has 1,024 by default.
const maxNotices = 256

// A Notifier is nfsd.NotifyRestart.
type Notifier func(ctx context.Context, server, client netip.Addr, recovery uint64) error

// A hostMonitor lists the NFSv3 clients of a front-end, and tells them of recoveries. It reaches
// the rest of the node and the network only through these fields.
type hostMonitor struct {
	*FrontEnd
	member hostMember
	notify Notifier
}

// hostMember is what a hostMonitor uses of a member.Node.
type hostMember interface {
	Registry() (registry.View, error)
	PutLockHost(ctx context.Context, h registry.LockHost, index uint64) error
}

func (f *FrontEnd) hosts() hostMonitor {
	m := hostMonitor{FrontEnd: f, member: f.cfg.Member, notify: f.cfg.Notify}
	if m.notify == nil {
		m.notify = nfsd.NotifyRestart
	}
	return m
}

// timeToNotify returns how long one front-end needs to call some hosts if none of them answers. The grace
// period lasts that much longer, so that vanished hosts cannot keep the others from reclaiming.
func timeToNotify(hosts int) time.Duration {
	return time.Duration(hosts) * nfsd.VanishedHostDelay / maxNotices
}

// monitorHost implements nfs4.Config.Monitor.
func (m hostMonitor) monitorHost(ctx context.Context, h registry.LockHost) (missed bool, _ error) {
	r, err := m.member.Registry()
	if err != nil {
		return false, err
	}
	knows, listed := r.LockHost(h)
	if !listed {
		return false, m.member.PutLockHost(ctx, h, m.grace.index)
	}
	if !m.grace.missedBy(knows) {
		if knows < m.grace.index {
			m.grace.reclaiming.Store(h, nil) // a grace period admits no other request
		}
		return false, nil
	}
	m.grace.returned.Store(h, nil)
	m.grace.hostReturned.Notify()
	return true, nil
}

// notifyHosts tells the NFSv3 clients of the identities that are served here to reclaim, until ctx ends.
func (m hostMonitor) notifyHosts(ctx context.Context) {
	reached := map[registry.LockHost]bool{}
	for ok := true; ok; ok = wait.Sleep(ctx, graceEvery) {
		r, err := m.member.Registry()
		if err != nil {
			continue // awaitReclaims is about to end ctx
		}
		_, untold, missed := r.LockHosts(m.grace.pool)
		due := slices.DeleteFunc(slices.Concat(untold, m.grace.holdersAmong(missed)), func(h registry.LockHost) bool {
			return reached[h] || m.serving(h.Identity) == nil
		})
		for _, h := range forEachHost(due, func(h registry.LockHost) error { return m.notifyHost(ctx, h) }) {
			reached[h] = true
		}
		informed := slices.DeleteFunc(untold, func(h registry.LockHost) bool { return !reached[h] || m.grace.awaitsReclaim(h) })
		forEachHost(informed, m.recordNotice)
	}
}

// reportUntoldHosts names the hosts that lose their locks when the grace period ends. One that has
// missed an earlier grace period is among them, because it may have taken other locks since.
func (f *FrontEnd) reportUntoldHosts(hosts []registry.LockHost) {
	for _, h := range hosts {
		f.cfg.Logger.Warn("an NFSv3 client could not be told to reclaim its locks; restart its programs that hold any", event.Client.Attr(), "client", h.Client)
	}
}

// notifyReturnedHosts tells the hosts that have missed a grace period and have asked for a lock since,
// until the front-end ends. A host that cannot be reached is tried again after its next request.
func (m hostMonitor) notifyReturnedHosts() {
	for wait.Sleep(m.ctx, graceEvery) {
		select {
		case <-m.grace.hostReturned:
		case <-m.ctx.Done():
			return
		}
		r, err := m.member.Registry()
		if err != nil {
			return
		}
		var hosts []registry.LockHost
		for key := range m.grace.returned.Range {
			m.grace.returned.Delete(key)
			h := key.(registry.LockHost)
			if knows, _ := r.LockHost(h); knows < m.grace.index {
				hosts = append(hosts, h)
			}
		}
		reached := forEachHost(hosts, func(h registry.LockHost) error { return m.notifyHost(m.ctx, h) })
		for _, h := range forEachHost(reached, m.recordNotice) {
			m.cfg.Logger.Info("told an NFSv3 client of a recovery that it had missed; restart its programs that have held locks since before then", event.Client.Attr(), "client", h.Client)
		}
	}
}

// forEachHost calls fn for each host, in parallel, and returns the hosts for which that has succeeded.
func forEachHost(hosts []registry.LockHost, fn func(registry.LockHost) error) (done []registry.LockHost) {
	failures := make([]error, len(hosts))
	slots := make(chan struct{}, maxNotices)
	var wg sync.WaitGroup
	for i, h := range hosts {
		slots <- struct{}{}
		wg.Go(func() {
			failures[i] = fn(h)
			<-slots
		})
	}
	wg.Wait()
	for i, h := range hosts {
		if failures[i] == nil {
			done = append(done, h)
		}
	}
	return done
}

// notifyHost tells a host of the latest recovery.
func (m hostMonitor) notifyHost(ctx context.Context, h registry.LockHost) error {
	return m.notify(ctx, h.Server, h.Client, m.grace.index)
}

// recordNotice records that a host knows of the latest recovery, also if the grace period ends now.
func (m hostMonitor) recordNotice(h registry.LockHost) error {
	ctx, cancel := context.WithTimeout(m.ctx, graceTimeout)
	defer cancel()
	return m.member.PutLockHost(ctx, h, m.grace.index)
}
