package nfs4

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/lockwait"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// Start takes over the identity by loading its client records. The Program can be served
// afterwards. The file system must already have fenced any front-end that may still serve the
// identity. Clients that lose no state are not notified.
func (p *Program) Start(ctx context.Context) error {
	p.shared.NoteStart()
	records, err := p.cfg.Clients.Load(ctx)
	if err != nil {
		return fmt.Errorf("nfs4: reading the client records of the identity: %w", err)
	}
	if err := p.state.Load(p.cfg.Now(), records); err != nil {
		p.log.Error("failed to restore some clients after failover; remount on the affected clients", "err", err)
	}
	for _, r := range records {
		if old := state.PredecessorOf(r); old != 0 {
			p.release(ctx, []state.Gone{{Client: old}})
		}
	}
	clients, sessions, _ := p.state.Counts()
	p.log.Info("serving identity", "identity", p.cfg.Identity, "epoch", p.cfg.Epoch,
		"restored_clients", clients, "sessions", sessions)
	p.inherit()
	p.adopt(ctx)
	var w vfs.Watcher = watcher{p}
	if p.cfg.Delegate != nil {
		w = changeWatcher{watcher{p}}
	}
	p.watching.start(p.fs, w)
	return nil
}

// A watchSlot holds at most one registered watcher.
type watchSlot struct{ cancel atomic.Pointer[func()] }

// start registers w in place of the previous watcher.
func (s *watchSlot) start(fs vfs.WatchFS, w vfs.Watcher) {
	s.stop()
	s.cancel.Store(new(fs.Watch(w)))
}

// stop cancels the watcher, if there is one.
func (s *watchSlot) stop() {
	if cancel := s.cancel.Swap(nil); cancel != nil {
		(*cancel)()
	}
}

// A watcher receives the file system's notices of what other front-ends do.
type watcher struct{ p *Program }

// Unlinked returns the opens of f that only this front-end knows, to be recorded.
func (w watcher) Unlinked(f vfs.File) []vfs.State { return w.p.state.Unrecorded(f) }

// Unlocked wakes the lock waiters of f.
func (w watcher) Unlocked(f vfs.File) { w.p.waiters.Released(lockwait.File(f)) }

// Unmounted forgets what clients hold in a volume that was deleted or has moved.
func (w watcher) Unmounted(id vfs.VolumeID) {
	w.p.state.DropVolume(id)
}

// tick is how often Run calls Tick.
const tick = time.Second

// Run does the background work until ctx ends: it expires clients, recalls delegations, runs
// asynchronous copies and retries failed cleanups.
func (p *Program) Run(ctx context.Context) {
	var waiting sync.WaitGroup
	defer waiting.Wait()
	waiting.Go(func() { p.waiters.Run(ctx) })
	waiting.Go(func() { p.recallAll(ctx) }) // even if delegations are off: a previous front-end may have granted some
	waiting.Go(func() { p.refreshProbes(ctx) })
	waiting.Go(func() { p.shared.RunSweeps(ctx) })
	outages := newOutageWatch(p)
	waiting.Go(func() { outages.run(ctx) })
	p.copies.open(ctx)
	defer p.copies.close()
	waiting.Go(func() { p.resumeCopies(ctx) })
	t := time.NewTicker(tick)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			p.watching.stop()
			return
		case <-t.C:
		case <-p.kick:
		}
		outages.check() // after a freeze, this goroutine may run first
		p.Tick(ctx, p.cfg.Now())
	}
}

// Tick does the periodic work that is due at the time now. Run calls it.
func (p *Program) Tick(ctx context.Context, now cluster.Time) {
	if !p.gate.IsOpen() {
		return // the work is left to the next front-end
	}
	p.mu.Lock()
	again, ended := p.pending, p.ended
	p.pending, p.ended = nil, nil
	p.mu.Unlock()
	if len(ended) > 0 {
		if err := p.fs.DropSessions(ctx, ended); err != nil {
			p.log.Debug("failed to delete stored results of ended sessions; will retry", "err", err)
			p.mu.Lock()
			p.ended = append(p.ended, ended[:min(len(ended), maxEnded)]...)
			p.mu.Unlock()
		}
	}
	p.adopt(ctx)
	p.recalls.Wake()
	p.release(ctx, again)
	p.expire(ctx, p.state.Expire(now))
	if p.cfg.Recovery != 0 && !p.cfg.Grace() {
		p.expire(ctx, p.state.ExpireObsolete())
	}
	p.v40.tick(ctx, now)
}

// maxEnded bounds the ended sessions for which Tick retries deleting the stored results.
const maxEnded = 64 << 10

// expire logs and releases clients that have expired. Its result is that of release.
func (p *Program) expire(ctx context.Context, gone []state.Gone) bool {
	for i := range gone {
		if gone[i].Record != 0 {
			p.log.Info("client expired", event.Client.Attr(), "client", gone[i].Owner, "opens", len(gone[i].Files))
		}
	}
	return p.release(ctx, gone)
}

// ExpireClient expires a client of this identity whose state conflicts with a request, if its
// lease has ended. It reports whether the client was expired and all its state released.
func (p *Program) ExpireClient(ctx context.Context, clientID uint64) bool {
	if !p.gate.IsOpen() {
		return false // the decision is left to the next front-end
	}
	gone := p.state.ExpireClient(clientID, p.cfg.Now())
	return len(gone) > 0 && p.expire(ctx, gone)
}

// yield asks the front-end that serves a conflicting client to expire it if its lease has ended.
// It reports whether the client was expired.
func (p *Program) yield(ctx context.Context, holder uint64) bool {
	if cluster.ClientIdentity(holder) == p.cfg.Identity {
		return p.ExpireClient(ctx, holder)
	}
	return p.cfg.Conflict(ctx, holder)
}

// release removes the state and records of dropped clients from the file system and the client
// store. It reports whether all of that succeeded. The next Tick retries the rest.
func (p *Program) release(ctx context.Context, gone []state.Gone) bool {
	p.fences.expiring(gone)
	all := true
	for _, g := range gone {
		for _, f := range g.Files {
			p.fs.Close(f)
		}
		g.Files = nil
		if err := p.releaseOne(ctx, &g); err != nil {
			all = false
			if !errors.Is(err, vfs.ErrNoQuorum) { // health reports that
				p.log.Warn("failed to release a client's locks or record; will retry", "client", g.Owner, "err", err)
			}
			p.mu.Lock()
			p.pending = append(p.pending, g)
			p.mu.Unlock()
		}
	}
	return all
}

// releaseOne releases a client's state and only then deletes its record, so that after a
// failover the record shows that state may remain.
func (p *Program) releaseOne(ctx context.Context, g *state.Gone) error {
	if g.Client != 0 {
		if err := p.fs.ReleaseClient(ctx, g.Client); err != nil {
			return err
		}
		p.fences.released(g.Client)
		g.Client = 0
	}
	p.forgetSessions(g.Sessions)
	g.Sessions = nil
	if g.Record == 0 {
		return nil
	}
	err := p.cfg.Clients.Delete(ctx, g.Record)
	if errno(err) == cluster.EFENCED {
		p.lose()
		return nil
	}
	return err
}

// forgetSessions queues the deletion of the sessions' stored results.
func (p *Program) forgetSessions(ids []state.SessionID) {
	if len(ids) == 0 {
		return
	}
	p.mu.Lock()
	for _, id := range ids {
		p.ended = append(p.ended, id)
	}
	p.mu.Unlock()
	p.kick.Notify()
}

// record stores a client's record if it has changed. It must return OK before a reply reveals
// the change.
func (p *Program) record(ctx context.Context, id uint64) proto.Status {
	mu := p.recordLock(id)
	mu.Lock()
	defer mu.Unlock()
	r, changed := p.state.Record(id)
	if !changed {
		return proto.OK
	}
	return p.store(ctx, r)
}

func (p *Program) store(ctx context.Context, r state.Record) proto.Status {
	if err := p.cfg.Clients.Put(ctx, r.ID, r.Bytes, r.Replaces); err != nil {
		if errno(err) != cluster.EFENCED {
			p.log.Warn("failed to store client record; the client will retry", "client", r.ID, "err", err)
			return proto.ErrDelay
		}
		return statusFenced
	}
	p.state.Recorded(r)
	return proto.OK
}

func (p *Program) recordLock(id uint64) *slowMutex { return &p.records[id%uint64(len(p.records))] }

// fileLock returns the mutex that serializes one client's opens, downgrades and closes of f, and
// the first LOCK of each lock-owner.
func (p *Program) fileLock(client uint64, f vfs.File) volumeMutex {
	h := (uint64(f.Ino)*0x9e3779b97f4a7c15 ^ client*0xbf58476d1ce4e5b9) + uint64(f.Volume)
	return volumeMutex{slowMutex: &p.files[h>>32%uint64(len(p.files))], volume: f.Volume}
}

// releasePrevious releases the state of a restarted client's previous incarnation, unless old is
// 0. It comes first, while the old record still shows that state may remain.
func (p *Program) releasePrevious(ctx context.Context, old uint64) error {
	if old == 0 {
		return nil
	}
	if p.cfg.Grace() && p.state.IsObsolete(old) {
		return p.clearForReclaim(ctx, old)
	}
	return p.fs.ReleaseClient(ctx, old)
}

// restarted logs and releases the clients that the new incarnation id has replaced, after
// releasePrevious of old. Two machines with one name keep evicting each other, which is logged only once.
func (p *Program) restarted(ctx context.Context, gone []state.Gone, old, id uint64, from string) {
	for i := range gone {
		g := &gone[i]
		if g.Client == old {
			g.Client = 0 // already released
		}
		e := nameEvent{name: g.Owner, from: from, holder: g.Peer}
		if c := p.state.Client(id); c != nil {
			e.boot, e.holderBoot = c.Verifier, g.Verifier
		}
		if p.noteName(e) {
			continue
		}
		p.log.Info("client restarted", event.Client.Attr(), "client", g.Owner, "from", from, "dropped_opens", len(g.Files))
		if g.Peer != from {
			p.log.Warn("client restarted with a different address; if these are two machines, give each a distinct nfs4_unique_id",
				"client", g.Owner, "from", from, "previous", g.Peer)
		}
	}
	p.release(ctx, gone)
}
