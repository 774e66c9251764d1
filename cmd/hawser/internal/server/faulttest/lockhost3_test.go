package faulttest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// This file has the NFSv3 requests of a lockHost.

// The call with which one status monitor tells another of a boot.
const nsmProgram, nsmVersion, nsmNotify = 100024, 1, 6

// nsmState is odd, and grows with each boot.
func (h *lockHost) nsmState() uint32 { return 2*h.boots + 1 }

func (l *hostLease) latestNotice() uint64 {
	notice, _ := l.host.oracle.c.notices.Load(l.server.Addr())
	recovery, _ := notice.(uint64)
	return recovery
}

// keep3 announces the host's boot, and reclaims its locks after a notice.
func (l *hostLease) keep3() error {
	if !l.announced {
		l.announced = true
		r := oncrpc.Request{Program: nsmProgram, Version: nsmVersion, Procedure: nsmNotify, Encode: func(e *xdr.Encoder) {
			e.String(l.host.name)
			e.Uint32(l.host.nsmState())
		}}
		return l.call3(func(ctx context.Context, c calls3) error {
			return c.call(ctx, r, func(*xdr.Decoder) error { return nil })
		})
	}
	if notice := l.latestNotice(); notice != l.notice {
		l.notice = notice
		l.noteLoss()
	}
	return l.reclaim()
}

func (l *hostLease) call3(call func(context.Context, calls3) error) error {
	var result error
	err := l.insist(func(ctx context.Context) bool {
		result = call(ctx, calls3{l.rpc, &l.xid})
		return result == nil || ctx.Err() == nil
	})
	if err != nil {
		return err
	}
	return result
}

// callNLM repeats a request that the server defers. Like Linux, it does not repeat a reclaim.
func (l *hostLease) callNLM(proc uint32, k *modelLock, reclaim bool) error {
	h := l.host
	args := nlmArgs{
		host: h.name, state: h.nsmState(), fh: k.fh, owner: fmt.Appendf(nil, "1@%s", h.name), process: 1,
		last: math.MaxInt64 - 1, exclusive: !k.shared, reclaim: reclaim,
	}
	for {
		err := l.call3(func(ctx context.Context, c calls3) error { return c.nlm(ctx, proc, args) })
		if reclaim || !errors.Is(err, proto.ErrGrace) || !wait.Sleep(h.ctx, 250*time.Millisecond) {
			return err
		}
	}
}

func (l *hostLease) lock3(k *modelLock, reclaim bool) error {
	err := l.callNLM(nlmLock, k, reclaim)
	if err == nil {
		k.progress = locked
	}
	return err
}
