package failover

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd"
	"github.com/hawserfs/hawser/nfsd/nfs4"
)

// A servedIdentity is an identity that this front-end serves in one epoch, with its programs and
// its clients' state.
type servedIdentity struct {
	id      registry.Identity
	program *nfs4.Program
	rpc     *nfsd.Identity // all programs
	// current is cleared when the epoch ends. No reply is sent after that.
	current atomic.Bool
	// released is set once this node has agreed to a handoff.
	released atomic.Bool
	// ready is set once clients may have been served.
	ready atomic.Bool
	// complete says that the next node received all the open state. It is set before released.
	complete    bool
	confirmed   chan struct{} // closed when the next node confirms the handoff
	confirmOnce sync.Once
	stop        context.CancelFunc
	wg          sync.WaitGroup
}

// open takes over an identity and loads its clients' state. b is the open state that the
// previous node sent, or nil.
func (f *FrontEnd) open(ctx context.Context, id registry.Identity, b *openState) (_ *servedIdentity, err error) {
	if err := f.cfg.Member.Takeover(ctx, id); err != nil {
		return nil, err
	}
	s := &servedIdentity{id: id, confirmed: make(chan struct{})}
	var opens [][]byte
	if b != nil {
		opens = b.parts
	}
	s.current.Store(true)
	c := f.nfs4
	c.FS, c.Identity, c.Epoch, c.Opens = f.fs, id.ID, id.Epoch, opens
	c.StateKey, c.Clients = stateKey(f.cluster.Key), f.cfg.Member.ClientStore(id.ID, id.Epoch)
	c.ServerOwner, c.Scope = id.ID.ServerOwner(f.cluster.ID()), f.cluster.ID()
	c.Valid = func() bool { return s.current.Load() && (f.cfg.Member.Valid() || mutation.ServingLease.Broken()) }
	c.CutOff = func() bool { return f.cutOff(id) }
	c.Conflict, c.SettleOpens, c.Witness, c.Waiters = f.conflict, f.settleOpens, f.tellWitness, f.waiters
	c.Monitor = func(ctx context.Context, server, client netip.Addr) (bool, error) {
		return f.hosts().monitorHost(ctx, registry.LockHost{Identity: id.ID, Server: server, Client: client})
	}
	c.ReclaimLost = f.reportLostReclaim
	c.Lost = func() {
		// A floating address follows its registry record instead.
		if !id.Floating() {
			f.restart("another front-end took over the node's identity")
		}
	}
	s.program, err = nfs4.New(c)
	if err != nil {
		return nil, err
	}
	if err := s.program.Start(ctx); err != nil {
		s.program.Abandon()
		s.program.LetGo()
		return nil, fmt.Errorf("loading client state: %w", err)
	}
	s.rpc = nfsd.NewIdentity(s.program, f.cfg.Programs)
	run, stop := context.WithCancel(f.ctx)
	s.stop = stop
	s.wg.Go(func() { s.rpc.Run(run) })
	return s, nil
}

// abandon stops executing and answering the identity's requests.
func (s *servedIdentity) abandon() {
	s.current.Store(false)
	s.program.Abandon()
	s.stop()
	s.wg.Wait()
}

// conflict expires a conflicting client of any identity if its lease has lapsed, and
// reports whether the client is gone.
func (f *FrontEnd) conflict(ctx context.Context, client uint64) bool {
	gone, err := f.cfg.Member.ExpireClient(ctx, client)
	if err != nil {
		f.cfg.Logger.Debug("failed to check the lease of a conflicting client", "client", client, "err", err)
	}
	return gone
}

// Release prepares the handoff of an identity: it quiesces requests, deletes queued states
// and sends the open state to the next node. Call resume if the handoff then fails.
func (f *FrontEnd) Release(ctx context.Context, id registry.Identity, to cluster.NodeID) (resume func(), err error) {
	s, b := f.awaitTakeover(ctx, id)
	if s == nil {
		if b != nil { // never served here: forward the received state
			_, err = f.sendOpens(ctx, to, id, b)
		}
		return func() {}, err
	}
	if err := f.probe(ctx, to, id.ID); err != nil {
		return nil, err
	}
	if err := s.program.Quiesce(ctx); err != nil {
		s.program.Resume()
		return nil, err
	}
	// Queued states must be deleted before the next node serves.
	err = f.fs.Flush(ctx)
	if err == nil {
		b := openState{from: f.cfg.Self, fromEpoch: id.Epoch, parts: s.program.Opens()}
		s.complete, err = f.sendOpens(ctx, to, id, &b)
		if to == "" { // no node will confirm
			s.confirmOnce.Do(func() { close(s.confirmed) })
		}
	}
	if err != nil {
		s.program.Resume()
		return nil, err
	}
	f.addLeaving(s)
	s.released.Store(true)
	return func() {
		s.released.Store(false)
		f.removeLeaving(s)
		s.program.Resume()
	}, nil
}

// awaitTakeover waits for a takeover in progress. It returns the identity if this node
// serves it in id's epoch, and otherwise any open state received for that epoch.
func (f *FrontEnd) awaitTakeover(ctx context.Context, id registry.Identity) (*servedIdentity, *openState) {
	f.mu.Lock()
	x := f.floatingIPs[id.ID]
	f.mu.Unlock()
	if x == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, takeoverWait)
	defer cancel()
	for {
		x.mu.Lock()
		now, taking := x.now, x.abort != nil
		x.mu.Unlock()
		switch {
		case now != nil && now.id.Epoch == id.Epoch:
			return now, nil
		case now != nil || !taking || !wait.Sleep(ctx, retryFloating/20):
			return nil, x.inherited(id.Epoch)
		}
	}
}

// expire expires a client that is served here and whose lease has lapsed.
func (f *FrontEnd) expire(ctx context.Context, client uint64) bool {
	s := f.serving(cluster.ClientIdentity(client))
	return s != nil && s.program.ExpireClient(ctx, client)
}
