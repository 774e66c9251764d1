package node

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/vfs"
)

// A served is an identity that this front-end serves in one epoch: its program,
// with its clients' state.
type served struct {
	id      registry.Identity
	program *nfs4.Program
	// current ends with the epoch: from then on nothing is answered.
	current atomic.Bool
	// released: this node has agreed to hand it over.
	released atomic.Bool
	// ready: clients have been served, or may have been.
	ready atomic.Bool
	// whole: whoever serves it next knows all that its clients have open. Set before released.
	whole     bool
	letGo     chan struct{} // closed when that one needs nothing of it any more
	letGoOnce sync.Once
	stop      context.CancelFunc
	wg        sync.WaitGroup
}

// open takes an identity over, with what its clients had at whoever served it
// before, and has told b if it is not nil.
func (f *frontEnd) open(ctx context.Context, id registry.Identity, b *bequest) (_ *served, err error) {
	if err := f.n.member.Takeover(ctx, id); err != nil {
		return nil, err
	}
	s := &served{id: id, letGo: make(chan struct{})}
	var opens [][]byte
	if b != nil {
		opens = b.parts
	}
	s.current.Store(true)
	nc, c := f.n.conf.NFS, f.cluster
	s.program, err = nfs4.New(nfs4.Config{
		FS: f.fs, Identity: id.ID, Epoch: id.Epoch, StateKey: stateKey(c.Key), Clients: f.n.member.ClientStore(id.ID, id.Epoch),
		Opens:       opens,
		ServerOwner: fmt.Sprintf("%s/%d", c.ID(), id.ID), Scope: c.ID(),
		Valid:    func() bool { return s.current.Load() && f.n.member.Valid() },
		Conflict: f.conflict, Waiters: f.waiters,
		TellWaiter: func(ctx context.Context, callback []byte) { f.announceWaiter(ctx, &id, callback) },
		Lost: func() {
			// A floating address follows what the cluster says of it.
			if !id.Floating() {
				f.restart("its own identity is served elsewhere")
			}
		},
		Names: f.names, Flavors: flavors(&nc), Delegate: delegate(&nc), DelegateWrite: nc.Delegations == "write",
		Lease: nc.Lease, MaxSlots: nc.MaxSlots, MaxClients: nc.MaxClients, Meter: &f.n.nfs, Logger: f.n.log,
	})
	if err != nil {
		return nil, err
	}
	if err := s.program.Start(ctx); err != nil {
		s.program.Abandon()
		s.program.LetGo()
		return nil, fmt.Errorf("reading the state of its clients: %w", err)
	}
	run, stop := context.WithCancel(f.ctx)
	s.stop = stop
	s.wg.Go(func() { s.program.Run(run) })
	return s, nil
}

// delegate returns what says of which volumes files may be delegated; nil: of none.
func delegate(c *conf.NFS) func(vfs.Volume) bool {
	if c.Delegations != "read" && c.Delegations != "write" {
		return nil
	}
	return func(v vfs.Volume) bool {
		return len(c.DelegationVols) == 0 || slices.Contains(c.DelegationVols, v.Name)
	}
}

// abandon ends it: nothing of it is answered or executed any more.
func (s *served) abandon() {
	s.current.Store(false)
	s.program.Abandon()
	s.stop()
	s.wg.Wait()
}

// conflict has a client of any identity expired whose lease has lapsed.
func (f *frontEnd) conflict(ctx context.Context, client uint64) bool {
	gone, err := f.n.member.ExpireClient(ctx, client)
	if err != nil {
		f.n.log.Debug("a client that is in the way of another could not be asked for", "client", client, "err", err)
	}
	return gone
}

// release makes an identity fit to be handed over to another node.
func (f *frontEnd) release(ctx context.Context, id registry.Identity, to cluster.NodeID) (resume func(), err error) {
	s, b := f.holding(ctx, id)
	if s == nil {
		if b != nil { // it never served it: the next one hears what this one was told
			_, err = f.bequeath(ctx, to, id, b)
		}
		return func() {}, err
	}
	if err := f.reach(ctx, to, id.ID); err != nil {
		return nil, err
	}
	if err := s.program.Quiesce(ctx); err != nil {
		s.program.Resume()
		return nil, err
	}
	// What is held would otherwise be committed behind the back of the next one.
	err = f.fs.Flush(ctx)
	if err == nil {
		b := bequest{from: f.self(), of: id.Epoch, parts: s.program.Opens()}
		s.whole, err = f.bequeath(ctx, to, id, &b)
		if to == "" { // nobody will say so
			s.letGoOnce.Do(func() { close(s.letGo) })
		}
	}
	if err != nil {
		s.program.Resume()
		return nil, err
	}
	f.leaves(s)
	s.released.Store(true)
	return func() {
		s.released.Store(false)
		f.stays(s)
		s.program.Resume()
	}, nil
}

// holding returns an identity that is served here in its epoch, after a take-over that is
// under way, or else what was told of it.
func (f *frontEnd) holding(ctx context.Context, id registry.Identity) (*served, *bequest) {
	f.mu.Lock()
	x := f.floaters[id.ID]
	f.mu.Unlock()
	if x == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, takingTimeout)
	defer cancel()
	for {
		x.mu.Lock()
		now, taking := x.now, x.abort != nil
		x.mu.Unlock()
		switch {
		case now != nil && now.id.Epoch == id.Epoch:
			return now, nil
		case now != nil || !taking || !pause(ctx, retryFloating/20):
			return nil, x.inherited(id.Epoch)
		}
	}
}

// expire expires a client that is served here and whose lease has lapsed.
func (f *frontEnd) expire(ctx context.Context, client uint64) bool {
	s := f.serving(cluster.ClientIdentity(client))
	return s != nil && s.program.ExpireClient(ctx, client)
}
