package faulttest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/tools/lin"
)

// A holder gets the delegation of a new file and keeps it for some seconds, in which a fault may
// come. Then a visitor uses the file through another address, with each version of NFS in turn.
//
//   - Under a write delegation, the holder writes only to its cache until the recall. The visitor
//     must read that data, also after a failover or a move.
//   - Under a read delegation, the visitor writes. The holder may use its cache until the recall, which
//     must therefore come, unless a failover has ended the delegation. Then it must read the new data.
type holder struct {
	*life
	visitor *mount
	dir     client.FH
	name    string // of the current file
	seconds int    // for which it keeps the delegation
}

// delegatedSize is the size of a delegated file.
const delegatedSize = 512

func (w *workload) startDelegationHolder(dir client.FH) {
	at := w.c.rng.IntN(len(w.c.floating))
	m := w.newSpecialist("holder of delegations", w.c.floating[at], nil)
	m.callbacks = true
	visitor := w.newSpecialist("visitor of delegated files", w.c.floating[(at+1)%len(w.c.floating)], nil)
	recalls := []struct {
		play func(*holder) (recalled bool, err error)
		done func()
	}{
		{(*holder).cacheWrite, w.duties.expect("had a write delegation recalled")},
		{(*holder).cacheRead, w.duties.expect("had a read delegation recalled")},
	}
	w.run(m, func(ctx context.Context) {
		defer visitor.close()
		round := 0
		m.live(ctx, func(l *life) error {
			for {
				kind := recalls[round%len(recalls)]
				round++
				if round%len(recalls) == 1 { // after one round of each kind
					visitor.close()
					visitor.version = w.version(round/len(recalls) + at)
				}
				h := &holder{life: l, visitor: visitor, dir: dir, name: fmt.Sprint("delegated", round)}
				if round > len(recalls) { // the first rounds end before any fault
					h.seconds = m.rng.IntN(6)
				}
				recalled, err := kind.play(h)
				if err != nil {
					return err
				}
				if !recalled {
					// The server grants no more delegations to a client that has not freed those that it has lost.
					return errors.New("the delegation was refused or has ended")
				}
				kind.done()
				m.pause(ctx, 100*time.Millisecond)
			}
		})
	})
}

// open opens or creates the file. It asks for the delegation that access names.
func (h *holder) open(access uint32) (f *client.File, err error) {
	how := client.OpenHow{Access: access, Create: access&proto.ShareAccessWrite != 0, Set: client.SetAttr{Mode: new(uint32(0o666))}}
	err = h.do("OPEN of "+h.name, func(ctx context.Context) (err error) {
		f, _, err = h.nfs.Open(ctx, h.dir, h.name, &how)
		return err
	})
	return f, err
}

func (h *holder) newToken() lin.Token { return lin.Token(h.w.tokens.Add(1)) }

// flush writes a token to the file, and closes it.
func (h *holder) flush(f *client.File, state client.Stateid, t lin.Token) error {
	return h.do("WRITE and CLOSE of "+h.name, func(ctx context.Context) error {
		_, err := h.calls.write(ctx, target{f.FH(), state}, 0, filled(t, delegatedSize), proto.FileSync)
		if err != nil {
			return err
		}
		return f.Close(ctx)
	})
}

func (h *holder) giveBack(f *client.File) error {
	return h.do("DELEGRETURN of "+h.name, func(ctx context.Context) error { return h.nfs.Delegreturn(ctx, f.FH(), f.Delegation().Stateid) })
}

func (h *holder) cacheWrite() (recalled bool, err error) {
	opened := time.Now()
	f, err := h.open(proto.ShareAccessBoth | proto.ShareAccessWantWriteDeleg)
	if err != nil {
		return false, err
	}
	cached := h.newToken()
	if f.Delegation().Type != proto.OpenDelegateWrite {
		return false, h.flush(f, f.Stateid(), cached)
	}
	err = h.hold(f)
	if err != nil {
		return false, err
	}
	// The server may revoke a delegation one lease after its recall.
	began := time.Now()
	if h.w.midMove() { // the move may have recalled it before the visit
		began = opened
	}
	mustSurvive := func() bool { return time.Since(began) < h.w.lease*4/5 }
	var seen lin.Token
	visit := h.visit(f.FH(), proto.ShareAccessRead, func(ctx context.Context, file target) error {
		data, err := h.visitor.calls.read(ctx, file, 0, delegatedSize)
		seen = tokenOf(data, delegatedSize)
		return err
	})
	defer visit.stop()
	recalled, err = h.awaitRecall(f, visit.done)
	switch {
	case err != nil:
		return false, err
	case !mustSurvive():
		return false, errLapsed
	case !recalled:
		h.violate("its write delegation of %s has ended, or another client has read the file, without a recall", h.name)
		return false, errors.New("the delegation is lost")
	}
	err = h.flush(f, f.Delegation().Stateid, cached)
	if err == nil {
		err = h.giveBack(f)
	}
	if err == nil {
		err = h.awaitVisit(visit)
	}
	if err == nil && seen != cached && mustSurvive() {
		h.violate("another client has read %d from %s, but it had written %d under a write delegation", seen, h.name, cached)
	}
	return true, err
}

func (h *holder) cacheRead() (recalled bool, err error) {
	f, err := h.open(proto.ShareAccessBoth)
	if err == nil {
		err = h.flush(f, f.Stateid(), h.newToken())
	}
	if err == nil {
		f, err = h.open(proto.ShareAccessRead | proto.ShareAccessWantReadDeleg)
	}
	if err == nil {
		err = h.do("CLOSE of "+h.name, f.Close)
	}
	if err != nil || !f.Delegation().Held() {
		return false, err
	}
	err = h.hold(f)
	if err != nil {
		return false, err
	}
	written := h.newToken()
	visit := h.visit(f.FH(), proto.ShareAccessWrite, func(ctx context.Context, file target) error {
		return errOf(h.visitor.calls.write(ctx, file, 0, filled(written, delegatedSize), proto.FileSync))
	})
	defer visit.stop()
	recalled, err = h.awaitRecall(f, nil)
	if err == nil && recalled {
		err = h.do("DELEGRETURN of "+h.name, func(ctx context.Context) error {
			err := h.nfs.Delegreturn(ctx, f.FH(), f.Delegation().Stateid)
			if hasLostState(err) { // a failover has ended it
				return nil
			}
			return err
		})
	}
	if err == nil {
		err = h.awaitVisit(visit)
	}
	if err == nil {
		err = h.reread(written)
	}
	return recalled, err
}

// reread opens the file again, and checks that it has what the visitor has written and closed.
func (h *holder) reread(want lin.Token) error {
	f, err := h.open(proto.ShareAccessRead)
	if err != nil {
		return err
	}
	return h.do("READ and CLOSE of "+h.name, func(ctx context.Context) error {
		data, err := h.calls.read(ctx, target{f.FH(), f.Stateid()}, 0, delegatedSize)
		if err != nil {
			return err
		}
		if got := tokenOf(data, delegatedSize); got != want {
			h.violate("it reads %d from %s, after another client has written %d and closed the file", got, h.name, want)
		}
		return f.Close(ctx)
	})
}

func (h *holder) renew() error { return h.do("SEQUENCE", calls4{h.nfs}.renew) }

// hold keeps a delegation for some seconds, unless it is recalled.
func (h *holder) hold(f *client.File) error {
	for range h.seconds {
		if h.nfs.Recalled(f.Delegation().Stateid) {
			break
		}
		h.pause(h.ctx, time.Second)
		err := h.renew()
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitRecall waits until the file's delegation is recalled. It reports false if the server no longer
// knows the delegation, or if giveUp is closed. The client makes no progress meanwhile.
func (h *holder) awaitRecall(f *client.File, giveUp <-chan struct{}) (recalled bool, err error) {
	state := f.Delegation().Stateid
	for pause := 5 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		select {
		case <-giveUp:
			return h.nfs.Recalled(state), h.ctx.Err() // the end of the workload ends a visit too
		case <-time.After(pause):
		}
		if h.nfs.Recalled(state) {
			return true, nil
		}
		var valid bool
		err = h.doIdly("TEST_STATEID, while it waits for the recall of "+h.name, func(ctx context.Context) (err error) {
			valid, err = calls4{h.nfs}.testStateid(ctx, state)
			return err
		})
		if err != nil || !valid {
			return false, err
		}
	}
}

func (c calls4) testStateid(ctx context.Context, state client.Stateid) (valid bool, err error) {
	ops := client.NewCompound()
	e := ops.Op(proto.OpTestStateid)
	e.Uint32(1)
	client.PutStateid(e, state)
	err = c.exchange(ctx, ops, func(r *client.Results) error {
		d, err := r.OK(proto.OpTestStateid)
		if err == nil {
			d.Uint32() // one result
			valid = !hasLostState(proto.Status(d.Uint32()))
		}
		return err
	})
	return valid, err
}

// A visit is the visitor's work on one file.
type visit struct {
	cancel context.CancelFunc
	done   chan struct{}
}

func (v visit) stop() {
	v.cancel()
	<-v.done
}

// visit makes the visitor open the file, use it and close it. In NFSv3 it only uses the handle.
func (h *holder) visit(fh client.FH, access uint32, use func(context.Context, target) error) visit {
	ctx, cancel := context.WithCancel(h.ctx)
	v, m := visit{cancel, make(chan struct{})}, h.visitor
	once := func(ctx context.Context) error {
		if m.version == v3 {
			return use(ctx, target{fh: fh})
		}
		f, _, err := m.nfs.Open(ctx, h.dir, h.name, &client.OpenHow{Access: access})
		if err != nil {
			return err
		}
		err = use(ctx, target{f.FH(), f.Stateid()})
		if err != nil {
			return err
		}
		return f.Close(ctx)
	}
	go func() {
		defer close(v.done)
		m.repeat(ctx, "the visit of "+h.name, func() error {
			_, err := m.send(ctx, once)
			if err != nil {
				m.close() // its lease may have expired
			}
			return err
		})
	}()
	return v
}

// awaitVisit waits until the visitor has finished. The client makes no progress meanwhile.
func (h *holder) awaitVisit(v visit) error {
	for {
		select {
		case <-v.done:
			return h.ctx.Err()
		case <-time.After(time.Second):
		}
		err := h.doIdly("SEQUENCE, while "+h.visitor.progress().String(), calls4{h.nfs}.renew)
		if err != nil {
			return err
		}
	}
}
