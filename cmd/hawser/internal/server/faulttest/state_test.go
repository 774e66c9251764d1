package faulttest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// A life is the time between two restarts of a client that holds state: opens, locks, delegations or
// layouts. That state must survive every fault, unless the client has failed to renew its lease.
type life struct {
	*mount
	ctx   context.Context
	began time.Time

	leaseMu sync.Mutex
	renewed time.Time // when the last request began that renewed the lease in time
}

// errLapsed ends a life whose state the server was free to release.
var errLapsed = errors.New("the client lease may have expired")

// live runs work again and again, and restarts the client after each error. The restart releases
// the state of an NFSv4 client.
func (m *mount) live(ctx context.Context, work func(*life) error) {
	m.owner = fmt.Appendf(nil, "client %d of %x", m.id, m.w.dir)
	for {
		l := &life{mount: m, ctx: ctx, began: time.Now(), renewed: time.Now()}
		if !m.insist(ctx, "a new client id", func(context.Context) error { return nil }) {
			return
		}
		err := work(l)
		if ctx.Err() != nil {
			return
		}
		m.w.c.log.Info("CLIENT: "+m.String()+" restarts", "err", err)
		m.update(func(p *progress) { p.err = err })
		m.close()
		wait.Sleep(ctx, 500*time.Millisecond)
	}
}

// leased reports whether the client's lease is certain to last until now. It allows for the drift
// of the server's clock. An NFSv3 client needs no lease.
func (l *life) leased() bool {
	l.leaseMu.Lock()
	defer l.leaseMu.Unlock()
	return l.version == v3 || time.Since(l.renewed) < l.w.lease*4/5
}

// hasLostState reports whether err says that the server has forgotten or confused a client's state.
func hasLostState(err error) bool {
	status, ok := errors.AsType[proto.Status](err)
	return ok && slices.Contains([]proto.Status{
		proto.ErrBadStateid, proto.ErrStaleStateid, proto.ErrOldStateid, proto.ErrBadSeqid, proto.ErrStaleClientid,
		proto.ErrExpired, proto.ErrAdminRevoked, proto.ErrDelegRevoked,
	}, status)
}

// do makes a request that renews the lease. After an error, the life must end.
func (l *life) do(what string, r request) error {
	err := l.doIdly(what, r)
	if err == nil {
		l.complete()
	}
	return err
}

// doIdly is like do, but the request does not count as progress.
func (l *life) doIdly(what string, r request) error {
	nfs, began := l.nfs, time.Now()
	_, sessionsBefore, restartsBefore := nfs.Stats()
	l.begin(what)
	stop := l.timeOutRepeatedly()
	inDoubt, err := l.send(l.ctx, r)
	stop()
	_, sessions, restarts := nfs.Stats()
	lost := restarts != restartsBefore || sessions == sessionsBefore && hasLostState(err)
	switch {
	case !l.leased():
		return errLapsed
	case lost && l.began.UnixNano() < l.w.c.recovered.Load():
		return errors.New("a recovery has replaced the client id")
	case lost && !l.w.moving():
		l.violate("the server has lost its state within its lease: %s ends with %v, after %d new client ids", what, err, restarts)
	}
	if err == nil && inDoubt {
		err = errors.New("the session has been replaced")
	}
	if err == nil {
		l.leaseMu.Lock()
		defer l.leaseMu.Unlock()
		l.renewed = began
	}
	return err
}

// duties lists what the specialists exist for, so that none passes by doing nothing.
type duties struct {
	mu   sync.Mutex
	done map[string]bool
}

// expect adds a duty, and returns the function that reports it as done.
func (d *duties) expect(format string, args ...any) (done func()) {
	name := fmt.Sprintf(format, args...)
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.done == nil {
		d.done = map[string]bool{}
	}
	if _, known := d.done[name]; !known {
		d.done[name] = false
	}
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.done[name] = true
	}
}

// pending describes a duty that has never been done, or returns "".
func (d *duties) pending() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, name := range sortedKeys(d.done) {
		if !d.done[name] {
			return "no client has ever " + name
		}
	}
	return ""
}
