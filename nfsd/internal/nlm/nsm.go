package nlm

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/lockwait"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/internal/shared"
	"github.com/hawserfs/hawser/nfsd/nlmhost"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

const (
	nsmProgram = 100024
	nsmVersion = 1
	// nsmState is the server's state number. Odd means up. No restart loses a lock, so only
	// NotifyRestart sends another.
	nsmState = 1
)

// The procedures that one host's status monitor calls on another's. The rest of NSM is
// the interface between a lock manager and the monitor on its own machine.
const (
	smStat   = 1
	smNotify = 6
)

func (s *Server) serveNSM(call *oncrpc.Call, reply *xdr.Encoder) oncrpc.AcceptStat {
	d := call.Args
	switch call.Procedure {
	case procNull:
	case smStat:
		d.Opaque(maxNetobj)
		reply.Uint32(0) // stat_succ
		reply.Uint32(nsmState)
	case smNotify:
		h := caller(call)
		h.Name, h.State = d.String(nlmhost.MaxName), d.Uint32()
		if d.Err() == nil {
			return s.cfg.Serve(call, func() (oncrpc.AcceptStat, exports.Pause) { return s.notify(call, h), exports.Pause{} })
		}
	default:
		return oncrpc.ProcUnavail
	}
	if d.Err() != nil {
		return oncrpc.GarbageArgs
	}
	return oncrpc.Success
}

// notify handles a reboot notification, which can arrive after the new boot has taken locks.
func (s *Server) notify(call *oncrpc.Call, h nlmhost.Host) oncrpc.AcceptStat {
	if s.releaseEverywhere(call.Context(), h, func(old nlmhost.Host) bool { return old.State < h.State }) != nil {
		return shared.Drop(call)
	}
	return oncrpc.Success
}

// releaseEarlierBoots covers a lost notification. State 0 proves no reboot: shares have
// it, and so does the first lock of an old Linux client.
func (s *Server) releaseEarlierBoots(ctx context.Context, h nlmhost.Host) error {
	if _, done := s.boots.get(h); done {
		return nil
	}
	err := s.release(ctx, h, func(old nlmhost.Host) bool { return old.Name == h.Name && 0 < old.State && old.State < h.State })
	if errors.Is(err, vfs.ErrNoQuorum) {
		return nil // the other volumes are done, and the next lock tries again
	}
	if err == nil {
		s.boots.put(h, struct{}{})
	}
	return err
}

// releaseEverywhere is release for a notification, which its host may not repeat. It waits for lost quorums.
func (s *Server) releaseEverywhere(ctx context.Context, h nlmhost.Host, ended func(nlmhost.Host) bool) error {
	for {
		err := s.release(ctx, h, ended)
		if !errors.Is(err, vfs.ErrNoQuorum) || !wait.Sleep(ctx, time.Second) {
			return err
		}
	}
}

// release drops the waiters, locks and shares of those boots of h that have ended,
// through whichever identity they were made. After vfs.ErrNoQuorum, it has done so in the other volumes.
func (s *Server) release(ctx context.Context, h nlmhost.Host, ended func(nlmhost.Host) bool) error {
	first, last := s.key.Clients(h.Addr)
	s.queue.Cancel(ctx, func(w *lockwait.Waiter) bool {
		if w.Client < first || w.Client > last {
			return false
		}
		c, ok := parseCallback(w.Callback)
		return ok && h.SpeaksFor(c.Host) && ended(c.Host)
	})
	req := vfs.NewRequest(ctx, vfs.Cred{})
	req.SetRepeatable(true)
	holders, err := s.cfg.FS.Holders(req, first, last)
	for client, encoded := range holders {
		if o, ok := nlmhost.Decode(encoded); ok && h.SpeaksFor(o.Host) && ended(o.Host) {
			releaseErr := s.fenced.ReleaseClient(ctx, client)
			if releaseErr != nil && !errors.Is(releaseErr, vfs.ErrNoQuorum) {
				return releaseErr
			}
			err = cmp.Or(err, releaseErr)
			s.cfg.Logger.Info("released the locks of a rebooted NFSv3 client", "client", o.Name, "addr", o.Addr)
		}
	}
	return err
}
