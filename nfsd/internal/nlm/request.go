package nlm

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/lockwait"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/nfsd/internal/recall"
	"github.com/hawserfs/hawser/nfsd/internal/replay"
	"github.com/hawserfs/hawser/nfsd/internal/shared"
	"github.com/hawserfs/hawser/nfsd/nlmhost"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/vfs"
)

// A request is a call, or an attempt to grant a lock to a waiter.
type request struct {
	*Server
	args
	call    *oncrpc.Call     // nil in a grant
	limiter *exports.Limiter // set by authorize

	// Set by resolve.
	ctx         context.Context
	req         *vfs.Request
	file, scope vfs.File
	want        vfs.Lock

	// Set by takeTurn.
	direction direction
	later     []pastCall // overlapping calls of the owner that have overtaken this one
}

// resolve derives the file and the lock from the claim. It does no I/O.
func (r *request) resolve(ctx context.Context) error {
	r.ctx, r.req = ctx, vfs.NewRequest(ctx, vfs.Cred{})
	h, _, err := r.cfg.Guard.ParseV3Handle([]byte(r.fileHandle))
	inDeletedVolume := errors.Is(err, cluster.ESTALE) && h.File != vfs.File{}
	releases := r.proc == procUnlock || r.proc == procUnshare
	if err != nil && !(inDeletedVolume && releases) {
		return err
	}
	r.file, r.scope = h.File, h.Scope
	r.want = vfs.Lock{
		Owner: r.key.Digest(r.Owner, r.ownerHandle, r.server), Client: r.key.Client(r.Host), Wire: r.Encode(),
		Start: r.offset, Exclusive: r.exclusive,
	}
	r.want.End, err = r.end()
	return err
}

func (r *request) waiter() lockwait.Waiter {
	return lockwait.Waiter{
		Server: r.waitServer(), Callback: r.callback(), File: lockwait.File(r.file),
		Client: r.want.Client, Owner: r.want.Owner, Start: r.want.Start, End: r.want.End, Exclusive: r.exclusive,
	}
}

// executeOnce returns the encoded results, or an error if the call must be dropped. The
// reply cache keeps a delayed duplicate from undoing the owner's later requests.
func (r *request) executeOnce() ([]byte, error) {
	began := time.Now()
	observe := func(failed bool) { r.meter.Observe(procNumber(r.proc), time.Since(began), failed) }
	if err := r.resolve(r.call.Context()); err != nil && r.proc != procFreeAll {
		observe(true)
		return r.encodeResult(statusOf(err), nil), nil
	}
	result, entry, err := r.replies.Begin(r.ctx, replay.KeyOf(r.call), r.cfg.Now)
	if entry == nil {
		return result, err
	}
	st := granted
	if r.proc != procFreeAll {
		var holder *vfs.Lock
		st, holder = r.execute()
		result = r.encodeResult(st, holder)
	} else if err = r.releaseEverywhere(r.ctx, r.Host, func(nlmhost.Host) bool { return true }); err == nil {
		result = []byte{}
	}
	observe(st != granted || err != nil)
	r.replies.End(entry, r.cfg.Now(), result, result)
	return result, err
}

func (r *request) execute() (status, *vfs.Lock) {
	defer r.owners.lock(r.file, r.want.Owner)()
	if r.isLock() || r.proc == procCancel || r.proc == procUnlock {
		if err := r.takeTurn(); err != nil {
			return statusOf(err), nil
		}
		if r.isLock() && r.lockOvertaken() {
			return retryLater, nil // a caller that is still there asks again
		}
		defer r.endTurn()
	}
	switch r.proc {
	case procTest:
		return r.test()
	case procLock, procNMLock:
		return r.lock(), nil
	case procCancel:
		return r.cancel(), nil
	case procUnlock:
		return statusOf(r.unlock()), nil
	case procShare:
		return statusOf(r.share()), nil
	case procUnshare:
		return statusOf(r.unshare()), nil
	}
	return denied, nil // GRANTED: this server never waits for a lock
}

// enter applies the exports to the file and switches to the caller's credential.
func (r *request) enter() (guard.Object, error) {
	user, userErr := r.cfg.User(r.call)
	o, err := r.cfg.Guard.View(r.call).Enter(r.req, guard.Handle{File: r.file, Scope: r.scope})
	err = cmp.Or(userErr, err)
	if exempt, ok := o.InsecureLocks(); ok && !r.call.Cred.Unresolved() {
		sys := r.call.Cred.Sys
		o, user, err = exempt, vfs.Cred{UID: sys.UID, GID: sys.GID, GIDs: sys.GIDs}, nil
	}
	if !o.Pseudo() && (errors.Is(err, guard.ErrFlavor) || errors.Is(err, cluster.EACCES)) {
		r.warnSecurity.Do(func() {
			r.cfg.Logger.Warn("refused an NFSv3 lock request without Kerberos or TLS: mount with NFSv4, "+
				"or set the export option insecure_locks", "client", r.Addr)
		})
	}
	if err == nil && o.Pseudo() {
		err = cluster.ESTALE
	}
	if err == nil {
		*r.req.Cred(), r.limiter = o.Cred(user), o.Limiter()
	}
	return o, err
}

// anyAccess suffices for a lock of either kind: flock(2) needs no particular open mode.
const anyAccess = vfs.AccessRead | vfs.AccessModify | vfs.AccessExtend | vfs.AccessExecute

// authorize checks that the caller owns the file or has one of the rights. If exclusive
// is set, the file must also be writable through its export and not sealed.
func (r *request) authorize(rights uint32, exclusive bool) error {
	o, err := r.enter()
	if err != nil {
		return err
	}
	user := vfs.Cred{UID: shared.UID(r.call)}
	attr, err := r.cfg.FS.Getattr(r.req, r.file)
	switch {
	case err != nil:
		return err
	case exclusive && o.ChangeWaits(user):
		return cluster.EAGAIN
	case exclusive && (o.ReadOnly() || r.sealed()):
		return cluster.EROFS
	case attr.UID == r.req.Cred().UID:
		return nil
	}
	if rights, err = r.cfg.FS.Access(r.req, r.file, rights); err == nil && rights == 0 {
		err = cluster.EACCES
		if o.MayTrust(user) {
			err = cluster.EAGAIN
		}
	}
	return err
}

func (r *request) sealed() bool {
	_, sealed := r.cfg.FS.Sealed(r.file)
	return sealed
}

// recallRounds extends the wait for a delegation to about a second, because Linux pauses
// for five after retryLater.
const recallRounds = 10

// undelegate recalls the delegations whose holders may have conflicting local locks.
func (r *request) undelegate(exclusive bool) (err error) {
	access := recall.Read
	if exclusive && !r.sealed() {
		access = recall.Modify
	}
	for range recallRounds {
		if err = r.cfg.Recalls.Resolve(r.ctx, recall.Caller{Request: r.req}, r.file, access); !errors.Is(err, cluster.EDELEG) {
			break
		}
	}
	return err
}

// expire reports whether client is an NFSv4 client whose lapsed state is now released.
func (r *request) expire(client uint64) bool {
	if cluster.IsNLMClient(client) || !r.cfg.Expire(r.ctx, client) {
		return false
	}
	r.req.Reset(r.ctx, *r.req.Cred()) // later reads must see the release
	return true
}
