package nfs4

import (
	"context"
	"sync"

	"github.com/hawserfs/hawser/internal/lanes"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/nfsd/internal/recall"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// maxRecalling limits the CB_RECALLs in flight.
const maxRecalling = 64

// undelegate recalls other clients' delegations of f that conflict with access. It
// returns NFS4ERR_DELAY if they are not returned promptly.
func (c *compound) undelegate(f vfs.File, access recall.Access) proto.Status {
	err := c.p.recalls.Resolve(c.call.Context(), c.recallCaller(), f, access)
	return c.recallStatus(f, err)
}

// undelegateName is undelegate for dir/name, if it exists.
func (c *compound) undelegateName(dir vfs.File, name string, access recall.Access) proto.Status {
	err := c.p.recalls.ResolveName(c.call.Context(), c.recallCaller(), dir, name, access)
	return c.recallStatus(dir, err)
}

// recallStatus returns the status for the outcome of a recall in f's volume. A request that a previous
// front-end has executed goes on to its stored result, because the client would retry it as a new one.
// Any other request must wait, even if it is the first after a failover.
func (c *compound) recallStatus(f vfs.File, err error) proto.Status {
	if err != nil && c.mayHaveExecuted(f) {
		return proto.OK
	}
	return status(err)
}

// mayHaveExecuted reports whether a previous front-end may have changed f's volume for this request.
// It does not tell which operations did, so the later ones of a partly executed COMPOUND count too.
func (c *compound) mayHaveExecuted(f vfs.File) bool { return c.mayHaveExecutedAt(&c.at, f) }

// mayHaveExecutedAt is mayHaveExecuted for the export of another object than the current one.
func (c *compound) mayHaveExecutedAt(at *guard.Object, f vfs.File) bool {
	if !c.replay {
		return false
	}
	origin := at.Origin(c.origin)
	last, found, err := c.fs.LastInSlot(&c.req, f, origin)
	return err != nil || found && last.Seq == origin.Seq && last.Sum == origin.Sum
}

func (c *compound) recallCaller() recall.Caller {
	return recall.Caller{Request: &c.req, Client: c.client}
}

// reopened recalls a write delegation whose grant raced with this request's OPEN of f.
// It does not wait.
func (c *compound) reopened(f vfs.File) {
	if c.p.state.Delegated() {
		c.p.recalls.Start(f, c.client, recall.Read)
	}
}

// sendsHandle notes that the reply has the handle of f, which lets another of the client's caches
// change the file. An OPEN does not count, because it has created f or recalled its delegation.
func (c *compound) sendsHandle(f vfs.File) {
	if !c.fresh {
		c.p.state.SentHandle(c.client, f)
	}
}

// A changeWatcher is a watcher that also recalls read delegations.
type changeWatcher struct{ watcher }

// Changed recalls the read delegations of f, so that their holders revalidate.
func (w changeWatcher) Changed(f vfs.File) { w.p.recalls.Start(f, nil, recall.ModifyOpen) }

// Recalled recalls the write delegation of f at the request of a front-end.
func (w watcher) Recalled(f vfs.File) { w.p.recalls.Start(f, nil, recall.Read) }

// Delegated checks a new write delegation of f against this identity's opens.
func (w watcher) Delegated(f vfs.File) { w.p.recalls.Granted(f) }

// recallAll sends the CB_RECALLs that are due, and revokes overdue delegations, until ctx ends.
func (p *Program) recallAll(ctx context.Context) {
	var checks lanes.Set[vfs.File]
	defer checks.Wait()
	defer p.drops.Wait()
	defer p.releases.Wait()
	var calls sync.WaitGroup
	defer calls.Wait()
	inFlight := make(chan struct{}, maxRecalling)
	for {
		select {
		case <-p.recalls.Pending():
		case <-ctx.Done():
			return
		}
		if !p.gate.IsOpen() {
			continue // the recalls are left to the next front-end
		}
		p.recalls.CheckGrants(ctx, &checks)
		p.dropLater(ctx)
		due, revoked := p.state.Recalls(p.cfg.Now())
		p.releaseRevoked(ctx, revoked)
		for _, d := range due {
			inFlight <- struct{}{} // calls time out, so this cannot block forever
			calls.Go(func() {
				p.recall(ctx, d)
				<-inFlight
				p.recalls.Wake() // the client may have more recalls waiting
			})
		}
	}
}

// releaseRevoked logs revoked delegations and releases their files.
func (p *Program) releaseRevoked(ctx context.Context, revoked []*state.Delegation) {
	sealed := make(map[*state.Client]int)
	for _, d := range revoked {
		if d.Sealed() {
			sealed[d.Client()]++
			continue
		}
		p.log.Warn("delegation revoked: client did not return it within the lease time",
			"client", d.Client().Owner, "inode", d.File().Ino)
		p.releaseDelegation(ctx, d)
	}
	for c, n := range sealed {
		p.log.Warn("delegations revoked for unseal: client did not return them within the lease time", "client", c.Owner, "count", n)
	}
}

// recall sends CB_RECALL for a delegation (RFC 8881 §20.2).
func (p *Program) recall(ctx context.Context, d *state.Delegation) {
	var st proto.Status
	err := errNoPath
	if to := p.caller(d.Client()); to != nil {
		st, err = to.Call(ctx, recallOp(d.Stateid(), p.handleOf(d.File(), d.Scope())))
	}
	if err != nil || st != proto.OK {
		p.log.Debug("failed to recall delegation; will retry", "client", d.Client().Owner, "status", st, "err", err)
	}
	if p.state.Told(d, err == nil, st, p.cfg.Now()) && !d.Sealed() {
		p.releaseDelegation(ctx, d)
	}
}

// recallOp is CB_RECALL.
func recallOp(sid state.Stateid, handle []byte) callbackOp {
	return callbackOp{Op: proto.CBRecall, Args: func(e *xdr.Encoder) {
		sid.Encode(e)
		e.Bool(false) // the file is not about to be truncated
		e.Opaque(handle)
	}}
}
