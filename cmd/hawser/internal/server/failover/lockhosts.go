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

// timeToNotify returns how long one front-end needs to call some hosts if none of them answers. The grace
// period lasts that much longer, so that vanished hosts cannot keep the others from reclaiming.
func timeToNotify(hosts int) time.Duration {
	return time.Duration(hosts) * nfsd.VanishedHostDelay / maxNotices
}

// monitorHost implements nfs4.Config.Monitor.
func (f *FrontEnd) monitorHost(ctx context.Context, h registry.LockHost) (missed bool, _ error) {
	r, err := f.cfg.Member.Registry()
	if err != nil {
		return false, err
	}
	knows, listed := r.LockHost(h)
	if !listed {
		return false, f.cfg.Member.PutLockHost(ctx, h, f.grace.index)
	}
	if !f.grace.missedBy(knows) {
		return false, nil
	}
	f.grace.returned.Store(h, nil)
	f.grace.hostReturned.Notify()
	return true, nil
}

// notifyHosts tells the NFSv3 clients of the identities that are served here to reclaim, until ctx ends.
func (f *FrontEnd) notifyHosts(ctx context.Context) {
	for ok := true; ok; ok = wait.Sleep(ctx, graceEvery) {
		r, err := f.cfg.Member.Registry()
		if err != nil || !r.Grace(f.grace.pool).Open() {
			continue // awaitReclaims is about to end ctx
		}
		_, untold, _ := r.LockHosts(f.grace.pool)
		served := slices.DeleteFunc(untold, func(h registry.LockHost) bool { return f.serving(h.Identity) == nil })
		f.notifyAll(ctx, served)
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
func (f *FrontEnd) notifyReturnedHosts() {
	for wait.Sleep(f.ctx, graceEvery) {
		select {
		case <-f.grace.hostReturned:
		case <-f.ctx.Done():
			return
		}
		r, err := f.cfg.Member.Registry()
		if err != nil {
			return
		}
		var hosts []registry.LockHost
		for key := range f.grace.returned.Range {
			f.grace.returned.Delete(key)
			h := key.(registry.LockHost)
			if knows, _ := r.LockHost(h); knows < f.grace.index {
				hosts = append(hosts, h)
			}
		}
		told := f.notifyAll(f.ctx, hosts)
		for _, h := range told {
			f.cfg.Logger.Info("told an NFSv3 client of a recovery that it had missed; restart its programs that have held locks since before then", event.Client.Attr(), "client", h.Client)
		}
	}
}

// notifyAll calls notifyHost once for each host, in parallel.
func (f *FrontEnd) notifyAll(ctx context.Context, hosts []registry.LockHost) (told []registry.LockHost) {
	failures := make([]error, len(hosts))
	slots := make(chan struct{}, maxNotices)
	var wg sync.WaitGroup
	for i, h := range hosts {
		slots <- struct{}{}
		wg.Go(func() {
			failures[i] = f.notifyHost(ctx, h)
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
func (f *FrontEnd) notifyHost(ctx context.Context, h registry.LockHost) error {
	notify := f.cfg.Notify
	if notify == nil {
		notify = nfsd.NotifyRestart
	}
	if err := notify(ctx, h.Server, h.Client, f.grace.index); err != nil {
		return err
	}
	// The host has been told, also if the grace period ends now.
	ctx, cancel := context.WithTimeout(f.ctx, graceTimeout)
	defer cancel()
	return f.cfg.Member.PutLockHost(ctx, h, f.grace.index)
}
