package nfs4

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/internal/fence"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

const (
	copyStep    = 4 << 20 // bytes per step; a copy can be cancelled between steps
	copyPause   = 200 * time.Millisecond
	notifyPause = time.Second // between attempts to send CB_OFFLOAD
	copyStalls  = 300         // attempts at one step, before the copy fails
)

// offload starts an asynchronous COPY. It returns OFFLOAD_DENIED if the caller must copy
// synchronously.
func (c *compound) offload(p *pair) (state.Stateid, proto.Status) {
	if !c.replay && (c.p.cfg.Moving(c.saved.Volume) || c.p.cfg.Moving(c.cur.Volume)) {
		return state.Stateid{}, proto.ErrOffloadDenied
	}
	j := &copyJob{
		id:     c.p.state.NewOther(c.client, kindCopy, 0, nil, c.cur, c.newSalt()),
		client: c.client.ID, src: c.saved, dst: c.cur, scope: c.at.Scope, srcOff: p.srcOff, dstOff: p.dstOff, n: p.n,
		uid: c.req.Cred().UID, gid: c.req.Cred().GID, gids: slices.Clone(c.req.Cred().GIDs), count: c.copyCounter(),
	}
	sid := state.Stateid{Seq: copySeq, Other: j.id}
	if st := c.mayOffload(j); st != proto.OK {
		return sid, st
	}
	if !c.p.copies.reserve(j, c.replay) {
		if c.p.copies.has(j.id) {
			return sid, proto.OK // a retry of a request that was executed before a failover
		}
		return sid, proto.ErrOffloadDenied
	}
	// Hold both files open, so that they outlive their names during the copy.
	if st := c.p.holdPair(&c.req, j); st != proto.OK {
		c.p.copies.remove(j)
		return sid, st
	}
	there, st := c.putJob(j)
	if st != proto.OK || !there {
		c.p.copies.remove(j)
		c.p.releasePair(j)
		return sid, st
	}
	c.p.startCopy(j)
	return sid, proto.OK
}

// startCopy starts a job whose files are held open. If this front-end is stopping, it leaves the
// job to the next one.
func (p *Program) startCopy(j *copyJob) {
	if !p.copies.start(j, p.runCopy) {
		p.copies.remove(j)
		p.releasePair(j)
	}
}

// putJob records a job with its destination.
//
// It returns false if the job was recorded before a failover and its record is gone. The job has
// then ended and the client knows, so copying again could overwrite newer data. It returns
// OFFLOAD_DENIED if an earlier execution of the request copied synchronously.
func (c *compound) putJob(j *copyJob) (bool, proto.Status) {
	err := c.fs.PutState(&c.req, j.dst, j.record())
	switch {
	case c.replay && errno(err) == cluster.EREPLAY:
		c.req.SetOp(c.index) // restart the numbering of the operation's calls
		if j.src.Volume == j.dst.Volume {
			c.req.NextCall() // skip the refused clone
		}
		return false, proto.ErrOffloadDenied
	case err != nil:
		return false, status(err)
	case c.replay:
		return c.hasRecord(j.dst, j.id)
	}
	return true, proto.OK
}

// hasRecord reports whether f has a record under the stateid other.
func (c *compound) hasRecord(f vfs.File, other vfs.StateID) (bool, proto.Status) {
	states, err := c.fs.States(&c.req, f)
	return err == nil && slices.ContainsFunc(states, func(s vfs.State) bool { return s.Other == other }), status(err)
}

// holdPair holds a job's files open until releasePair.
func (p *Program) holdPair(r *vfs.Request, j *copyJob) proto.Status {
	if err := p.fs.Open(r, j.src); err != nil {
		return status(err)
	}
	if err := p.fs.Open(r, j.dst); err != nil {
		p.fs.Close(j.src)
		return status(err)
	}
	return proto.OK
}

func (p *Program) releasePair(j *copyJob) {
	p.fs.Close(j.src)
	p.fs.Close(j.dst)
}

// resumeCopies resumes the copies that a previous front-end left unfinished.
func (p *Program) resumeCopies(ctx context.Context) {
	r := vfs.NewRequest(ctx, vfs.Cred{})
	for _, id := range p.state.LoadedClients() {
		var jobs []*copyJob
		load := func() error {
			jobs = nil
			return p.fs.ClientStates(r, id, func(f vfs.File, s vfs.State) bool {
				if j, ok := recordedJob(f, &s); ok {
					jobs = append(jobs, j)
				}
				return true
			})
		}
		// The client waits for CB_OFFLOAD without a timeout, so a temporary failure must not lose a copy.
		err := load()
		for errors.Is(err, cluster.EAGAIN) && wait.Sleep(ctx, time.Second) {
			err = load()
		}
		if err != nil {
			p.log.Warn("failed to load a client's asynchronous COPY operations after failover", "client", id, "err", err)
			continue
		}
		for _, j := range jobs {
			if st := p.holdPair(r, j); st != proto.OK {
				// One of the files cannot be opened, so the copy fails.
				j.end(st, 0)
				if p.copies.reserve(j, true) {
					p.copies.start(j, func(j *copyJob) { p.settleCopy(j, j.record()) })
				}
				continue
			}
			if p.copies.reserve(j, true) {
				p.startCopy(j)
			} else {
				p.releasePair(j) // a retry of its request has already resumed it
			}
		}
	}
}

// runCopy runs a job and sends the result to the client.
func (p *Program) runCopy(j *copyJob) {
	defer p.releasePair(j)
	if ended, _, _ := j.result(); !ended {
		st, v, err := p.copyAll(j)
		if err != nil { // cancelled, or no longer this front-end's job
			p.dropCopy(j, err)
			return
		}
		j.end(st, v)
	}
	p.settleCopy(j, j.record())
}

// dropCopy forgets a job that has ended because of err.
func (p *Program) dropCopy(j *copyJob, err error) {
	p.copies.remove(j)
	if err != errNobody {
		return // the record stays for the next front-end, or OFFLOAD_CANCEL deletes it
	}
	if err := p.fs.DropState(vfs.NewRequest(j.ctx, vfs.Cred{}), j.dst, j.id, false); err != nil {
		p.log.Warn("failed to delete the COPY record of a removed client", "client", j.client, "err", err)
	}
}

var (
	errLost   = errors.New("nfs4: this node no longer serves the identity")
	errNobody = errors.New("nfs4: client no longer exists")
)

// within runs one step of a job like a request of the client: a handoff waits for the step, and
// none starts afterwards. The first result is the error from do. The second, if not nil, says
// why this front-end must stop the job.
func (p *Program) within(j *copyJob, do func(r *vfs.Request) error) (error, error) {
	for {
		switch {
		case !p.gate.Enter(j.ctx):
			if err := j.ctx.Err(); err != nil {
				return nil, err
			}
			return nil, errLost
		case p.cfg.Valid():
			defer p.gate.Leave()
			if p.state.Client(j.client) == nil {
				return nil, errNobody
			}
			r := vfs.NewRequest(p.gate.Waits.Bind(j.ctx), vfs.Cred{UID: j.uid, GID: j.gid, GIDs: j.gids})
			r.Fresh()
			return do(r), nil
		}
		p.gate.Leave()
		if !wait.Sleep(j.ctx, fence.PollInterval) {
			return nil, j.ctx.Err()
		}
	}
}

// copyAll copies a job's range and returns its result. An error means that this front-end must
// stop the job without a result.
func (p *Program) copyAll(j *copyJob) (st proto.Status, v vfs.Verifier, err error) {
	k := copier{fs: p.fs, src: j.src, dst: j.dst, sparse: true}
	queue, release := p.copies.jobSteps.of(&k)
	defer release()
	for stalls := 0; ; {
		cost := ioqueue.Cost{Reads: 1, Bytes: copyStep}
		if err := queue.Await(j.ctx, ioqueue.Client(j.uid), cost); err != nil {
			return 0, 0, err
		}
		var n uint64
		done := j.done.Load()
		// A client would take a count of 0 for the end of the source.
		if done > 0 && (p.cfg.Moving(j.src.Volume) || p.cfg.Moving(j.dst.Volume)) {
			j.n = done
		}
		failed, err := p.within(j, func(r *vfs.Request) (err error) {
			if done == j.n {
				v, err = p.fs.Commit(r, j.dst)
				return err
			}
			n, err = p.copyNext(r, &k, j, done)
			return err
		})
		queue.Leave(cost)
		switch {
		case err != nil:
			return 0, 0, err
		case failed == nil && done == j.n:
			return proto.OK, v, nil
		case failed == nil && n == 0:
			// The source has shrunk, so the copy ends here.
			j.n = done
		case failed == nil:
			j.done.Store(done + n)
			stalls = 0
		default:
			st := status(failed)
			if st != proto.ErrDelay && st != statusFenced || stalls >= copyStalls {
				return st, 0, nil
			}
			stalls++
			if !wait.Sleep(j.ctx, copyPause) {
				return 0, 0, j.ctx.Err()
			}
		}
	}
}

// copyNext copies the next part of a job after its first done bytes: up to copyStep bytes of
// data, or a whole hole.
func (p *Program) copyNext(r *vfs.Request, k *copier, j *copyJob, done uint64) (uint64, error) {
	left := j.n - done
	from, to := j.srcOff+done, j.dstOff+done
	hole := left
	next, err := p.fs.Seek(r, j.src, from, vfs.SeekData)
	switch {
	case err == nil && next == from:
		n, err := k.step(r, from, to, min(left, copyStep))
		if j.count != nil {
			j.count(n)
		}
		return n, err
	case err == nil:
		hole = min(left, next-from)
	case errno(err) != cluster.ENXIO:
		return 0, err
	default: // the source has no more data
		a, err := p.fs.Getattr(r, j.src)
		if err != nil {
			return 0, err
		}
		if hole = min(left, a.Size-min(a.Size, from)); hole == 0 {
			return 0, nil
		}
	}
	if err := p.fs.Deallocate(r, j.dst, to, hole); err != nil {
		return 0, err
	}
	return hole, p.fs.Allocate(r, j.dst, to, hole) // extend the file over the hole
}

// settleCopy records a job's result before it notifies the client, so that the next front-end
// never repeats the copy over data that the client has written since.
func (p *Program) settleCopy(j *copyJob, record vfs.State) {
	for {
		failed, err := p.within(j, func(r *vfs.Request) error { return p.fs.PutState(r, j.dst, record) })
		switch {
		case err != nil:
			p.dropCopy(j, err)
			return
		case failed == nil || errno(failed) == cluster.ESTALE:
			p.dropCopy(j, p.notifyCopied(j))
			return
		}
		if !wait.Sleep(j.ctx, copyPause) {
			p.dropCopy(j, j.ctx.Err())
			return
		}
	}
}

// notifyCopied sends CB_OFFLOAD until the client answers. It returns errNobody once the client
// has answered or is gone, because the job's record is then obsolete.
func (p *Program) notifyCopied(j *copyJob) error {
	for {
		c := p.state.Client(j.client)
		switch {
		case p.Lost():
			return errLost
		case c == nil:
			return errNobody
		}
		if to := p.caller(c); to != nil {
			if _, err := to.Call(j.ctx, cbOffload(p.handleOf(j.dst, j.scope), j)); err == nil {
				return errNobody
			}
		}
		if !wait.Sleep(j.ctx, notifyPause) {
			return j.ctx.Err()
		}
	}
}

// cbOffload is CB_OFFLOAD (RFC 7862 §16.1).
func cbOffload(handle []byte, j *copyJob) callbackOp {
	return callbackOp{Op: proto.CBOffload, Args: func(e *xdr.Encoder) {
		_, st, v := j.result()
		e.Opaque(handle)
		state.Stateid{Seq: copySeq, Other: j.id}.Encode(e)
		e.Uint32(uint32(st))
		if st != proto.OK {
			e.Uint64(j.done.Load())
			return
		}
		e.Uint32(0) // no wr_callback_id
		e.Uint64(j.done.Load())
		e.Uint32(proto.FileSync)
		e.Uint64(uint64(v))
	}}
}

// copyOf decodes a stateid and returns its job, whose destination must be the current file.
func (c *compound) copyOf() (*copyJob, proto.Status) {
	sid := c.stateid()
	if c.d.Err() != nil {
		return nil, proto.ErrBadxdr
	}
	j := c.p.copies.find(c.client.ID, sid, c.cur)
	if j == nil {
		return nil, proto.ErrBadStateid
	}
	return j, proto.OK
}

// offloadStatus is OFFLOAD_STATUS (RFC 7862 §15.9).
func (c *compound) offloadStatus() proto.Status {
	j, st := c.copyOf()
	if st != proto.OK {
		return st
	}
	ended, st, _ := j.result()
	c.e.Uint64(j.done.Load())
	if !ended {
		c.e.Uint32(0)
		return proto.OK
	}
	c.e.Uint32(1)
	c.e.Uint32(uint32(st))
	return proto.OK
}

// offloadCancel is OFFLOAD_CANCEL (RFC 7862 §15.8). It replies only after the copy has stopped.
func (c *compound) offloadCancel() proto.Status {
	j, st := c.copyOf()
	if st != proto.OK {
		return st
	}
	j.cancel()
	select {
	case <-j.idle:
	case <-c.call.Context().Done():
		return proto.ErrDelay
	}
	c.plain()
	return status(c.fs.DropState(&c.req, j.dst, j.id, true))
}
