package faulttest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// This file has the NFSv4 requests of a lockHost.

func hasStatus(err error, among ...proto.Status) bool {
	status, ok := errors.AsType[proto.Status](err)
	return ok && slices.Contains(among, status)
}

func isSessionLost(err error) bool {
	return hasStatus(err, proto.ErrBadsession, proto.ErrDeadsession, proto.ErrSeqMisordered)
}

func isClientIDLost(err error) bool {
	return hasStatus(err, proto.ErrStaleClientid, proto.ErrStaleStateid)
}

// do makes requests with a client id and a session. It replaces those if the server has lost them.
func (l *hostLease) do(requests func() error) error {
	if l.host.version == v3 {
		return requests()
	}
	for {
		err := l.establish()
		if err == nil {
			err = requests()
		}
		switch {
		case isClientIDLost(err), l.reclaimed && l.flags&proto.Seq4StatusRestartReclaimNeeded != 0:
			l.id, l.session, l.flags = 0, nil, 0
			l.noteLoss()
		case isSessionLost(err):
			l.session = nil
		default:
			return err
		}
		if !wait.Sleep(l.host.ctx, 10*time.Millisecond) {
			return l.host.ctx.Err()
		}
	}
}

// establish takes those steps towards a working client lease that are missing.
func (l *hostLease) establish() (err error) {
	if l.id == 0 {
		err = l.getClientID()
	}
	if err == nil && l.host.version == v42 && l.session == nil {
		err = l.createSession()
	}
	if err != nil || l.reclaimed {
		return err
	}
	if err = l.reclaim(); err == nil && l.host.version == v42 {
		err = l.request(func(ops *client.Compound) { ops.Op(proto.OpReclaimComplete).Bool(false) }, (*client.Results).Err)
	}
	if err != nil && !errors.Is(err, proto.ErrCompleteAlready) {
		return err
	}
	l.reclaimed = true
	return nil
}

// request sends a compound until the server has executed it, and passes its results to take.
func (l *hostLease) request(build func(*client.Compound), take func(*client.Results) error) error {
	for {
		ops := client.NewCompound()
		if l.session != nil {
			e := ops.Op(proto.OpSequence)
			e.FixedOpaque(l.session)
			e.Uint32(l.seq)
			e.Uint64(0) // this slot, and the highest
			e.Bool(true)
		}
		build(ops)
		r, err := l.transmit(ops)
		if err != nil {
			return err
		}
		if err = l.takeSequence(r); err == nil {
			err = take(r)
		}
		r.Release()
		again := hasStatus(err, proto.ErrDelay, proto.ErrGrace, proto.ErrRetryUncachedRep, proto.ErrSeqFalseRetry)
		if !again || !wait.Sleep(l.host.ctx, 250*time.Millisecond) {
			return err
		}
	}
}

func (l *hostLease) transmit(ops *client.Compound) (r *client.Results, _ error) {
	l.xid++
	err := l.insist(func(ctx context.Context) bool {
		var err error
		if l.host.version == v40 {
			r, err = l.rpc.SendXID(ctx, 0, l.xid, ops)
		} else {
			r, err = l.rpc.Raw(ctx, 0, 2, ops)
		}
		return err == nil
	})
	return r, err
}

func (l *hostLease) takeSequence(r *client.Results) error {
	if l.session == nil {
		return nil
	}
	d, err := r.OK(proto.OpSequence)
	if err == nil || hasStatus(err, proto.ErrRetryUncachedRep, proto.ErrSeqFalseRetry) {
		l.seq++
	}
	if err == nil {
		d.Skip(proto.SessionIDSize + 4*4)
		l.flags = d.Uint32()
	}
	return err
}

// resultOf returns a function that decodes the result of the last of some operations.
func resultOf(decode func(*xdr.Decoder), ops ...proto.Op) func(*client.Results) error {
	return func(r *client.Results) error {
		d, err := r.OK(ops...)
		if err == nil {
			decode(d)
		}
		return err
	}
}

// numbered is resultOf for a request that returns a stateid, and that carries the sequence numbers of some NFSv4.0 owners.
func numbered(op proto.Op, state *client.Stateid, seqs ...*uint32) func(*client.Results) error {
	return func(r *client.Results) error {
		for _, seq := range seqs {
			if client.SeqAdvances(r.Status) {
				*seq++
			}
		}
		return resultOf(func(d *xdr.Decoder) { *state = client.GetStateid(d) }, proto.OpPutfh, op)(r)
	}
}

func (l *hostLease) getClientID() error {
	h := l.host
	if h.version == v42 {
		return l.insist(func(ctx context.Context) bool {
			var err error
			l.id, l.sessionSeq, _, err = l.rpc.ExchangeID(ctx)
			return err == nil
		})
	}
	var id, verifier uint64
	err := l.request(func(ops *client.Compound) {
		ops.Setclientid(uint64(h.boots), fmt.Appendf(nil, "%s/%s", h.name, l.server.Addr()), client.CallbackAddr{})
	}, resultOf(func(d *xdr.Decoder) { id, verifier = d.Uint64(), d.Uint64() }, proto.OpSetclientid))
	if err == nil {
		err = l.request(func(ops *client.Compound) { ops.SetclientidConfirm(id, verifier) }, (*client.Results).Err)
	}
	if err == nil {
		l.id = id
	}
	return err
}

func (l *hostLease) createSession() error {
	return l.request(func(ops *client.Compound) {
		e := ops.Op(proto.OpCreateSession)
		e.Uint64(l.id)
		e.Uint32(l.sessionSeq)
		e.Uint32(0)   // no back channel
		for range 2 { // each channel has small messages, 8 operations and one slot
			for _, limit := range []uint32{0, 4096, 4096, 4096, 8, 1, 0} {
				e.Uint32(limit)
			}
		}
		e.Uint32(proto.CBProgram)
		e.Uint32(1)
		e.Uint32(uint32(oncrpc.AuthNone))
	}, resultOf(func(d *xdr.Decoder) {
		l.session, l.seq = bytes.Clone(d.FixedOpaque(proto.SessionIDSize)), 1
		l.sessionSeq++
	}, proto.OpCreateSession))
}

func (l *hostLease) renew() error {
	return l.request(func(ops *client.Compound) {
		if l.host.version == v40 {
			ops.Renew(l.id)
		}
	}, (*client.Results).Err)
}

// unmount ends the client lease. Linux ignores the errors of that.
func (l *hostLease) unmount() error {
	id, session := l.id, l.session
	l.id, l.session, l.flags, l.reclaimed = 0, nil, 0, false
	if session != nil {
		_ = l.request(func(ops *client.Compound) { ops.Op(proto.OpDestroySession).FixedOpaque(session) }, (*client.Results).Err)
		_ = l.request(func(ops *client.Compound) { ops.Op(proto.OpDestroyClientid).Uint64(id) }, (*client.Results).Err)
	}
	return nil
}

// lock4 opens and locks a file, or takes the one of these steps that is missing. Each file has owners of its own.
func (l *hostLease) lock4(k *modelLock, reclaim bool) error {
	if k.progress == unopened {
		if err := l.open4(k, reclaim); err != nil {
			return err
		}
		k.progress = opened
	}
	err := l.request(func(ops *client.Compound) {
		ops.PutFH(k.fh).LockSeq(l.id, new(k.lockRange()), k.openSeq, k.open, nil, k.lockSeq, []byte(k.dir), reclaim)
	}, numbered(proto.OpLock, &k.state, &k.openSeq, &k.lockSeq))
	if err == nil {
		k.progress = locked
	}
	return err
}

func (l *hostLease) open4(k *modelLock, reclaim bool) error {
	how, at := client.OpenHow{Access: proto.ShareAccessBoth, Owner: []byte(k.dir)}, k.dirFH
	if k.shared {
		how.Access = proto.ShareAccessRead
	}
	if reclaim {
		how.Claim, at = proto.ClaimPrevious, k.fh
	}
	var flags uint32
	var malformed error
	err := l.request(func(ops *client.Compound) {
		how.Seqid = k.openSeq
		ops.PutFH(at).Open(l.id, lockFileName, &how)
	}, func(r *client.Results) error {
		if client.SeqAdvances(r.Status) {
			k.openSeq++
		}
		return resultOf(func(d *xdr.Decoder) { k.open, flags, malformed = client.GetOpen(d) }, proto.OpPutfh, proto.OpOpen)(r)
	})
	if err = errors.Join(err, malformed); err != nil || flags&proto.OpenResultConfirm == 0 {
		return err
	}
	confirm := func(ops *client.Compound) { ops.PutFH(k.fh).OpenConfirm(k.open, k.openSeq) }
	return l.request(confirm, numbered(proto.OpOpenConfirm, &k.open, &k.openSeq))
}

func (l *hostLease) read4(k *modelLock) error {
	return l.request(func(ops *client.Compound) { ops.PutFH(k.fh).Read(k.state, 0, 1) }, (*client.Results).Err)
}

func (l *hostLease) unlock4(k *modelLock) error {
	unlock := func(ops *client.Compound) { ops.PutFH(k.fh).UnlockSeq(new(k.lockRange()), k.lockSeq, k.state) }
	return l.request(unlock, numbered(proto.OpLocku, &k.state, &k.lockSeq))
}

func (l *hostLease) close4(k *modelLock) error {
	closeFile := func(ops *client.Compound) { ops.PutFH(k.fh).CloseSeq(k.openSeq, k.open) }
	return l.request(closeFile, numbered(proto.OpClose, &k.open, &k.openSeq))
}

// isLocked reports whether another client has a lock of a file.
func (l *hostLease) isLocked(fh client.FH) (bool, error) {
	err := l.request(func(ops *client.Compound) { ops.PutFH(fh).TestLock(l.id, new(wholeFile), []byte("rival")) }, (*client.Results).Err)
	if errors.Is(err, proto.ErrDenied) {
		return true, nil
	}
	return false, err
}
