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

// An NFSv3 client reclaims all its locks when it is told of a recovery, and forgets those that it is refused.
// Group 0 records each notice. A client that has missed a grace period is not told of later ones, because it
// would reclaim locks that it has lost. If it asks for another lock, it is told outside a grace period,
// where it can reclaim only what it still holds. From then on it is like any other client.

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
		return false, nil
	}
	m.grace.returned.Store(h, nil)
	m.grace.hostReturned.Notify()
	return true, nil
}

// notifyHosts tells the NFSv3 clients of the identities that are served here to reclaim, until ctx ends.
func (m hostMonitor) notifyHosts(ctx context.Context) {
	for ok := true; ok; ok = wait.Sleep(ctx, graceEvery) {
		r, err := m.member.Registry()
		if err != nil {
			continue // awaitReclaims is about to end ctx
		}
		_, untold, _ := r.LockHosts(m.grace.pool)
		served := slices.DeleteFunc(untold, func(h registry.LockHost) bool { return m.serving(h.Identity) == nil })
		m.notifyAll(ctx, served)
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
		told := m.notifyAll(m.ctx, hosts)
		for _, h := range told {
			m.cfg.Logger.Info("told an NFSv3 client of a recovery that it had missed; restart its programs that have held locks since before then", event.Client.Attr(), "client", h.Client)
		}
	}
}

// notifyAll calls notifyHost once for each host, in parallel.
func (m hostMonitor) notifyAll(ctx context.Context, hosts []registry.LockHost) (told []registry.LockHost) {
	failures := make([]error, len(hosts))
	slots := make(chan struct{}, maxNotices)
	var wg sync.WaitGroup
	for i, h := range hosts {
		slots <- struct{}{}
		wg.Go(func() {
			failures[i] = m.notifyHost(ctx, h)
			<-slots
		})
	}
	wg.Wait()
	for i, h := range hosts {
		if failures[i] == nil {
			told = append(told, h)
		}
	}
	return told
}

// notifyHost tells a host of the latest recovery, and records that.
func (m hostMonitor) notifyHost(ctx context.Context, h registry.LockHost) error {
	if err := m.notify(ctx, h.Server, h.Client, m.grace.index); err != nil {
		return err
	}
	// The host has been told, also if the grace period ends now.
	ctx, cancel := context.WithTimeout(m.ctx, graceTimeout)
	defer cancel()
	return m.member.PutLockHost(ctx, h, m.grace.index)
}
