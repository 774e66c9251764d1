package nfs3

import (
	"errors"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/nfsd/internal/places"
	"github.com/hawserfs/hawser/nfsd/internal/replay"
	"github.com/hawserfs/hawser/nfsd/internal/shared"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// Linux sleeps for 5 s after NFS3ERR_JUKEBOX, so the server first retries by itself.
const (
	retryFor      = 2 * time.Second
	retryInterval = 20 * time.Millisecond
)

// An operand is the file of a handle in the arguments.
type operand struct {
	guard.Object
	attr    vfs.Attr // from before the procedure
	known   bool     // the caller may see the file, and attr is set
	crossed bool     // the handle has guard.CrossedPrefix
}

// A request is a call being executed.
type request struct {
	p    *Program
	fs   vfs.FS
	call *oncrpc.Call
	e    *xdr.Encoder
	proc *procedure
	args args

	req       vfs.Request
	user      vfs.Cred // before squashing
	view      *guard.View
	obj, obj2 operand

	key       replay.Key
	origin    vfs.Origin // zero until the exports have admitted a change
	tookOver  bool       // this front-end has recently replaced another
	submitted bool       // the change has been passed to the file system
	needless  bool       // the change was skipped, and a retransmission must not make it
	bytes     int        // of file data transferred
	overLimit bool       // refused by checkTotals
	placeless bool       // refused by takePlaces
	postponed bool       // takePlaces has left it to shared.Identity.Postpone
	outcome   outcome
	places    places.Ticket

	handle [vfs.MaxHandle]byte
}

// serve answers the call from the reply cache or executes it. It also returns how long
// the client's limits delay the reply.
func (r *request) serve() (oncrpc.AcceptStat, exports.Pause) {
	id, began := r.p.id, monotonic()
	r.view = id.Guard.View(r.call)
	defer r.places.Release()
	var keep []byte
	if r.proc.flags&modifies != 0 {
		r.key = replay.KeyOfArgs(r.call, r.args.start, r.view.Security())
		if r.dropsRetransmission() {
			return oncrpc.SystemErr, exports.Pause{}
		}
		cached, entry, err := r.p.replies.Begin(r.call.Context(), r.key, id.Now)
		if err != nil {
			return shared.Drop(r.call), exports.Pause{}
		}
		if entry == nil {
			r.e.Raw(cached)
			return oncrpc.Success, exports.Pause{}
		}
		if conn := r.call.Conn; conn != nil {
			entry.SetConn(conn.ID())
		}
		defer func() { r.p.replies.End(entry, id.Now(), keep, slices.Clone(keep)) }()
	}
	st := r.execute(began)
	if r.postponed {
		return id.Postpone(r.call, r.obj.File.Volume), exports.Pause{}
	}
	r.p.meter.Observe(procNumber(r.call.Procedure), monotonic()-began, st != statusOK)
	r.trace(st)
	if st == errJukebox {
		r.view.NoteDelay()
	}
	if r.obj.Audited() {
		r.audit(st)
	}
	if st == errJukebox && !r.placeless && (r.isACLCall() || !r.mayRetryAsNew()) {
		return shared.Drop(r.call), exports.Pause{}
	}
	if (r.submitted || r.needless) && st != errJukebox {
		keep = r.e.Bytes()
	}
	if r.overLimit {
		return oncrpc.Success, r.obj.Limiter().Refusal(shared.UID(r.call))
	}
	return oncrpc.Success, r.obj.Limiter().Charge(shared.UID(r.call), 1, r.bytes)
}

// execute appends the status and the result.
func (r *request) execute(began time.Duration) status {
	id, ctx := r.p.id, r.call.Context()
	for {
		r.e.Uint32(uint32(statusOK))
		err := r.checkTotals(r.prepare())
		if err == nil {
			err = r.runProcedure()
		}
		if err == nil {
			return statusOK
		}
		if errors.Is(err, cluster.EFENCED) {
			id.Lose()
		}
		r.e.Truncate(0)
		r.req.SetRightsOnly(false)
		// Only the client may repeat a change: if this node was fenced, the client may
		// have made it, and later ones, elsewhere.
		st := statusOf(err)
		if (st == errAccess || st == errPerm) && r.obj.MayTrust(r.user) {
			st = errJukebox
		}
		final := st != errJukebox || r.submitted || r.overLimit || r.writeAwaitsName() || errors.Is(err, vfs.ErrNoQuorum)
		if final || monotonic()-began >= retryFor || !id.Gate.IsOpen() ||
			!wait.Sleep(ctx, retryInterval) || !id.Gate.AwaitLease(ctx, id.Valid) {
			r.e.Uint32(uint32(st))
			r.putFailure(&r.obj, r.proc.first, st)
			r.putFailure(&r.obj2, r.proc.second, st)
			return st
		}
		r.view = id.Guard.View(r.call)
	}
}

// writeAwaitsName reports whether the request is a WRITE that has stopped at a name lookup. Its data
// then waits in the client, and not in the request memory that all clients share.
func (r *request) writeAwaitsName() bool {
	return r.call.Procedure == procWrite && !r.obj.known && (r.view.Undecided() || r.call.Cred.Unresolved())
}

// prepare applies the exports, and loads the attributes of the operands.
func (r *request) prepare() error {
	r.obj, r.obj2 = operand{}, operand{}
	user, userErr := r.p.id.User(r.call)
	r.user = user
	r.req.Reset(r.call.Context(), user)
	r.req.SetTrace(r.call.Trace)
	r.req.SetHost(r.view.Host())
	err := r.enter(&r.obj, r.args.handle)
	r.req.SetUnopened(r.obj.File, 0) // NFSv3 has no opens
	if err == nil {
		err = userErr
	}
	if errors.Is(err, guard.ErrFlavor) && r.proc.flags&anyFlavor != 0 {
		if err = r.load(&r.obj); err == nil && r.obj.attr.Type != cluster.TypeDirectory {
			r.obj.known, err = false, guard.ErrFlavor
		}
		return err
	}
	if err != nil {
		return err
	}
	r.obj.ActAs(&r.req, user)
	if r.args.invalid != statusOK {
		return r.args.invalid
	}
	if r.proc.flags&modifies != 0 {
		return r.prepareChange()
	}
	if r.call.Procedure == procRead {
		r.req.SetRepeatable(true) // it can be refused at any time, so it needs no place
		return r.load(&r.obj)
	}
	if err := r.takePlaces(); err != nil {
		return err
	}
	r.req.SetRepeatable(r.call.Procedure == procLookup && !r.places.Complete()) // it can lead to another volume
	return r.load(&r.obj)
}

func (r *request) prepareChange() error {
	two := r.proc.second != noAttr
	if two {
		if err := r.enter(&r.obj2, r.args.handle2); err != nil {
			return err
		}
		if !r.obj.SameExport(&r.obj2.Object) {
			return errXdev
		}
	}
	waits := r.obj.ChangeWaits(r.user)
	if r.obj.ReadOnly() && !waits {
		return r.refuseChange()
	}
	r.assignOrigin()
	// A truncation has several steps, so it must always look for its stored result first.
	truncates := r.call.Procedure == procSetattr && r.args.set.Mask&cluster.SetSize != 0
	r.req.SetOrigin(r.origin, r.tookOver || truncates)
	if waits {
		return cluster.EAGAIN
	}
	if err := r.takePlaces(); err != nil {
		return err
	}
	// The checks of a WRITE need not wait for the client's other WRITEs to the file.
	r.req.SetRightsOnly(r.call.Procedure == procWrite)
	r.req.SetRepeatable(r.call.Procedure == procWrite && !r.tookOver)
	err := r.load(&r.obj)
	if errors.Is(err, cluster.ESTALE) && r.removesAside() {
		return nil
	}
	if err == nil && two {
		err = r.load(&r.obj2)
	}
	return r.unlessExecuted(err)
}

// assignOrigin sets origin and tookOver.
func (r *request) assignOrigin() {
	id := r.p.id
	origin, recent := id.Sessions.Assign(r.key, id.Now())
	r.origin = r.obj.Origin(origin)
	r.tookOver = recent || r.call.Procedure == procWrite && id.MayLackResults(r.obj.File.Volume)
}

// enter resolves a handle. Only MOUNT passes through directories that are not exported.
func (r *request) enter(o *operand, handle []byte) error {
	h, crossed, err := r.p.id.Guard.ParseV3Handle(handle)
	if err != nil {
		return err
	}
	o.crossed = crossed
	if r.removesAside() {
		h = r.view.ForRemoval(&r.req, h, r.args.name)
	}
	if o.Object, err = r.view.Enter(&r.req, h); err == nil && o.Pseudo() {
		return errStale
	}
	return err
}

func (r *request) load(o *operand) (err error) {
	o.attr, err = r.fs.Getattr(&r.req, o.File)
	o.known = err == nil
	r.view.Adjust(&o.Object, &o.attr)
	return err
}

// submit must precede the procedure's one change of the file system. It takes the result
// of the procedure's own checks, and returns nil if the change is to be made.
func (r *request) submit(check error) error {
	err := r.unlessExecuted(check)
	// The checks can outlast a takeover, after which this change could overwrite a later one.
	if id := r.p.id; err == nil && !id.Gate.AwaitLease(r.call.Context(), id.Valid) {
		err = cluster.EAGAIN
	}
	r.submitted = err == nil
	return err
}

// unlessExecuted discards the error of a check if an earlier transmission of the call
// was executed. The file system then returns the stored result.
func (r *request) unlessExecuted(check error) error {
	if check == nil {
		return nil
	}
	if errors.Is(check, vfs.ErrNoQuorum) {
		return check // the search would wait for the quorum too, and no possible replay gets this error
	}
	switch executed, err := r.fs.Executed(&r.req, r.obj.File, r.origin); {
	case err != nil:
		return err
	case !executed:
		return check
	}
	r.req.SetOrigin(r.origin, true)
	return nil
}

// mayRetryAsNew reports whether NFS3ERR_JUKEBOX is safe. The client then uses a new XID,
// so a change that may have been executed must go unanswered instead. A WRITE that fails here
// has had no effect, so only a previous front-end can have executed it.
func (r *request) mayRetryAsNew() bool {
	if r.proc.flags&modifies == 0 {
		return true
	}
	if r.call.Procedure == procWrite {
		if r.origin == (vfs.Origin{}) { // it has stopped early, as at a name lookup
			r.assignOrigin()
		}
		if !r.tookOver {
			return true
		}
	}
	if r.origin == (vfs.Origin{}) {
		return false
	}
	executed, err := r.fs.Executed(&r.req, r.obj.File, r.origin)
	return err == nil && !executed
}
