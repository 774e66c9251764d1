package nfs4

import (
	"context"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

const (
	// returnWait is how long an operation waits for delegations that are in its way
	// before its client is asked to try again.
	returnWait = 100 * time.Millisecond
	// maxRecalling is how many CB_RECALLs are under way.
	maxRecalling = 64
)

// A conflict is what an operation does that delegations are in the way of.
type conflict int

const (
	changing conflict = state.All     // it changes the file, or keeps others from reading it
	reading  conflict = state.ToWrite // it only reads, or locks
	// It changes the file by a recorded open, or a delegation: nobody has another one to write.
	holding conflict = state.ToRead
)

// undelegate has the delegations of f recalled that others than this request's client
// have, through whatever front-end, and that this is in conflict with, and waits a little
// for them: nothing that a holder needs to return one is held meanwhile. DELAY: they have
// not been returned yet. A request that may have been executed before is not put off: it
// would come back as another one.
func (c *compound) undelegate(f vfs.File, what conflict) proto.Status {
	here := c.p.state.Delegated()
	if !here && (what == holding || !c.fs.Delegating(f)) {
		return proto.OK
	}
	var client uint64
	if c.client != nil {
		client = c.client.ID
	}
	var over <-chan time.Time
	var look *time.Ticker
	for {
		var ended <-chan struct{}
		var again <-chan time.Time
		if here {
			var fresh bool
			if fresh, ended = c.p.state.Recall(f, c.client, int(what), c.p.cfg.Now()); fresh {
				c.p.recallSoon()
			}
		}
		if ended == nil {
			if what == holding {
				return proto.OK
			}
			is, err := c.fs.Delegated(&c.req, f, client)
			switch {
			case errno(err) == cluster.ESTALE, err == nil && !is, err != nil && c.replay:
				return proto.OK // whoever wants what is gone is told so
			case err != nil:
				return status(err)
			}
			c.p.askRecall(c.call.Context(), f)
			if look == nil {
				look = time.NewTicker(lookEvery)
				defer look.Stop()
			}
			again = look.C
		}
		if c.replay {
			return proto.OK
		}
		if over == nil {
			over = time.After(returnWait)
		}
		select {
		case <-ended:
		case <-again:
		case <-over:
			return proto.ErrDelay
		case <-c.call.Context().Done():
			return proto.ErrDelay
		}
	}
}

// undelegateName is undelegate of dir/name, if there is one.
func (c *compound) undelegateName(dir vfs.File, name string, what conflict) proto.Status {
	if !c.p.state.Delegated() && !c.fs.Delegating(dir) {
		return proto.OK
	}
	f, _, err := c.fs.Lookup(&c.req, dir, name)
	if err != nil {
		return proto.OK // whoever wants it is told
	}
	return c.undelegate(f, what)
}

// reopened has a delegation to write recalled that was granted while this request's
// client has opened f: neither saw the other begin. It is not waited for.
func (c *compound) reopened(f vfs.File) {
	if !c.p.state.Delegated() {
		return
	}
	if fresh, _ := c.p.state.Recall(f, c.client, state.ToWrite, c.p.cfg.Now()); fresh {
		c.p.recallSoon()
	}
}

// asked has the files whose delegations were asked for a moment ago.
type asked struct {
	mu sync.Mutex
	at map[vfs.File]cluster.Time
}

const (
	lookEvery = 10 * time.Millisecond // how often it is looked for a delegation to be returned elsewhere
	askEvery  = cluster.Time(200e6)   // how often it is asked for
	maxAsked  = 1024
)

// due reports whether a file's delegations are to be asked for now.
func (a *asked) due(f vfs.File, now cluster.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if at, ok := a.at[f]; ok && now-at < askEvery {
		return false
	}
	if a.at == nil || len(a.at) >= maxAsked {
		a.at = make(map[vfs.File]cluster.Time)
	}
	a.at[f] = now
	return true
}

// askRecall has the front-ends told that the delegations of f to write are in the way.
func (p *Program) askRecall(ctx context.Context, f vfs.File) {
	if !p.asked.due(f, p.cfg.Now()) {
		return
	}
	if err := p.fs.RecallDelegations(vfs.NewRequest(ctx, vfs.Cred{}), f); err != nil {
		p.log.Debug("can't have a delegation recalled; it is tried again", "file", f.Ino, "err", err)
	}
}

// A changeWatcher is a watcher that has delegations to read recalled.
type changeWatcher struct{ watcher }

// Changed has the delegations of a file to read recalled: its holders have to look again.
func (w changeWatcher) Changed(f vfs.File) {
	if fresh, _ := w.p.state.Recall(f, nil, state.ToRead, w.p.cfg.Now()); fresh {
		w.p.recallSoon()
	}
}

// Recalled has a delegation to write recalled, which somebody waits for.
func (w watcher) Recalled(f vfs.File) {
	if fresh, _ := w.p.state.Recall(f, nil, state.ToWrite, w.p.cfg.Now()); fresh {
		w.p.recallSoon()
	}
}

// Delegated looks whether a file that was delegated to write is open here for others.
func (w watcher) Delegated(f vfs.File) {
	var holder uint64
	if d := w.p.state.Writer(f, nil); d != nil {
		holder = d.Client().ID
	}
	if !w.p.state.OpenBesides(f, holder) {
		return
	}
	w.p.mu.Lock()
	if len(w.p.objections) < maxObjections {
		w.p.objections = append(w.p.objections, f)
	}
	w.p.mu.Unlock()
	w.p.recallSoon()
}

// maxObjections bounds the files of which it is to be looked whether they may be
// delegated.
const maxObjections = 4096

// object has delegations recalled of files that others have open here.
func (p *Program) object(ctx context.Context) {
	p.mu.Lock()
	files := p.objections
	p.objections = nil
	p.mu.Unlock()
	for _, f := range files {
		states, err := p.fs.States(vfs.NewRequest(ctx, vfs.Cred{}), f)
		if err != nil {
			continue
		}
		for i := range states {
			if s := &states[i]; s.Kind == vfs.StateDelegation && p.state.OpenBesides(f, s.Client) {
				p.askRecall(ctx, f)
			}
		}
	}
}

// recallSoon makes recallAll look.
func (p *Program) recallSoon() {
	select {
	case p.recalls <- struct{}{}:
	default:
	}
}

// recallAll tells clients of delegations that are recalled, and revokes those that are
// not returned, until ctx ends.
func (p *Program) recallAll(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()
	room := make(chan struct{}, maxRecalling)
	for {
		select {
		case <-p.recalls:
		case <-ctx.Done():
			return
		}
		if !p.gate.IsOpen() {
			continue // whoever serves the identity next ends them all
		}
		p.object(ctx)
		p.dropLater(ctx)
		tell, revoked := p.state.Recalls(p.cfg.Now())
		for _, d := range revoked {
			p.log.Warn("a client has not returned a delegation within the lease time; it was revoked",
				"client", d.Client().Owner, "file", d.File().Ino)
			p.dropRecord(ctx, d)
			p.fs.Close(d.File())
		}
		for _, d := range tell {
			room <- struct{}{} // each call ends
			calls.Go(func() {
				p.recall(ctx, d)
				<-room
				p.recallSoon() // there may be more to tell the client
			})
		}
	}
}

// recall tells a client that a delegation is recalled (CB_RECALL, RFC 8881 §20.2).
func (p *Program) recall(ctx context.Context, d *state.Delegation) {
	var st proto.Status
	err := errNoPath
	if to := p.caller(d.Client()); to != nil {
		st, err = to.Call(ctx, recallOp(d.Stateid(), p.fs.AppendHandle(nil, d.File())))
	}
	if err != nil || st != proto.OK {
		p.log.Debug("can't recall a delegation; trying again", "client", d.Client().Owner, "status", st, "err", err)
	}
	if p.state.Told(d, err == nil, st, p.cfg.Now()) {
		p.dropRecord(ctx, d)
		p.fs.Close(d.File())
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
