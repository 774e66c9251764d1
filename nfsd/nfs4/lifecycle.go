package nfs4

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/nfsd/internal/fence"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// Quiesce is the first step of a handoff. It waits for requests in flight to be
// answered; new requests block until Resume or Abandon. If ctx ends while requests
// are still in flight, it returns the error of ctx. After a second, requests that still
// wait in a queue are told to retry.
func (p *Program) Quiesce(ctx context.Context) error {
	p.gate.Pause()
	err := p.gate.Drain(ctx)
	if err == nil {
		p.summonWaiters(context.WithoutCancel(ctx))
		p.leaving.start(p.fs, leaver{p})
	}
	return err
}

// Resume undoes Quiesce after a failed handoff.
func (p *Program) Resume() {
	if p.gate.IsPaused() {
		p.leaving.stop()
		p.gate.Resume()
	}
}

// PrepareStop tells the requests that wait in a queue a second from now, or later, to retry.
// The caller is about to wait for the last requests, and then stops the file system. From now on, that can
// record the clients' opens even after Abandon.
func (p *Program) PrepareStop() {
	time.AfterFunc(fence.Patience, p.gate.Waits.Raise)
	p.fs.Watch(struct{ vfs.Watcher }{watcher{p}}) // without the optional methods
}

// Abandon permanently stops executing and answering requests for the identity. It closes
// back channels and connections on which requests wait or arrive. The caller closes
// the other connections.
func (p *Program) Abandon() {
	if !p.gate.Close() {
		return
	}
	p.watching.stop()
	p.state.EachSession(func(s *state.Session) { channelOf(s).close() })
}

// lose abandons the identity after its epoch or a fenced command shows a takeover.
func (p *Program) lose() {
	if p.gate.IsClosed() {
		return
	}
	p.log.Warn("identity taken over by another node; closing its client connections", "identity", p.cfg.Identity)
	p.Abandon()
	p.lostOnce.Do(func() { go p.cfg.Lost() })
}

// Lost reports whether this Program has permanently stopped serving the identity.
func (p *Program) Lost() bool { return p.gate.IsClosed() }
