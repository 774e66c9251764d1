package nfs4

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// This file is the part of Transparent State Migration (RFC 8881 §11.14.2) that runs in a COMPOUND.
// state/migrant.go explains the mechanism.

// transport returns the Transport of the request.
func (c *compound) transport() state.Transport {
	if c.call.Transport == oncrpc.TransportNone {
		return state.TransportPlain
	}
	return state.TransportTLS
}

// noteTransport raises the Transport in the client's record, which releases before 0.4 have left unknown.
// Until that is stored, a move waits for the client's locks, so the request need not fail with it.
func (c *compound) noteTransport() {
	if c.p.state.NoteTransport(c.client, c.transport()) {
		c.p.recordEventually(c.call.Context(), c.client.ID)
	}
}

// recordEventually is record for a change that no reply depends on. Tick retries after a failure.
func (p *Program) recordEventually(ctx context.Context, id uint64) {
	if p.record(ctx, id) == proto.OK {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unrecorded = append(p.unrecorded, id)
}

// retryRecords stores the records that recordEventually could not, until one fails again.
func (p *Program) retryRecords(ctx context.Context) {
	p.mu.Lock()
	ids := p.unrecorded
	p.unrecorded = nil
	p.mu.Unlock()
	for len(ids) > 0 && p.record(ctx, ids[0]) == proto.OK {
		ids = ids[1:]
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unrecorded = append(p.unrecorded, ids...)
}

// recognize finds out whether the client comes from an earlier pool of a volume. It must precede the
// use of any stateid there. Nothing needs to be stored, because the next front-end finds out again.
func (c *compound) recognize(id vfs.VolumeID) proto.Status {
	if c.session == nil || c.recognized == id {
		return proto.OK
	}
	former, err := c.fs.FormerIDs(&c.req, id, c.client.Migrant())
	if err != nil {
		return status(err)
	}
	c.client.NoteFormerIDs(former)
	c.recognized = id
	return proto.OK
}

// recognizeEverywhere is recognize for an operation that has a stateid but no file. It looks only
// for a stateid that would be refused otherwise, so that a volume without a quorum delays no others.
func (c *compound) recognizeEverywhere(sid state.Stateid) proto.Status {
	if c.client.Migrated() || c.p.state.Test(c.client, sid) != proto.ErrBadStateid {
		return proto.OK
	}
	for _, id := range c.fs.MovedVolumes() {
		if st := c.recognize(id); st != proto.OK {
			return st
		}
	}
	return proto.OK
}

// claimedStates returns at least the client's states of f. If the stateid or open-owner of the request continues state
// that has moved here, the client takes that over first.
func (c *compound) claimedStates(f vfs.File, sid state.Stateid, owner []byte) ([]vfs.State, error) {
	if !c.client.Migrated() {
		return c.fs.StatesOf(&c.req, f, c.client.ID)
	}
	states, err := c.fs.States(&c.req, f)
	if err != nil {
		return nil, err
	}
	claimed := c.p.state.Claims(c.client, states, sid, owner)
	if len(claimed) == 0 {
		return states, nil
	}
	if err := c.fs.ClaimStates(&c.req, f, c.client.Migrant(), c.client.ID, claimed); err != nil {
		return nil, err
	}
	return c.fs.States(&c.req, f)
}

// lockDigest returns the id of a lock-owner on the current file.
func (c *compound) lockDigest(owner []byte) (vfs.LockOwner, proto.Status) {
	if c.client.Migrated() {
		states, err := c.fs.States(&c.req, c.cur)
		if err != nil {
			return vfs.LockOwner{}, status(err)
		}
		if digest, ok := c.client.RecordedDigest(states, owner); ok {
			return digest, proto.OK
		}
	}
	return c.p.digest(c.client.LockName(), string(owner)), proto.OK
}

// formerDigests returns the ids that a lock-owner had at the client's servers in other pools. A moved lock keeps such an id.
func (c *compound) formerDigests(owner string) (digests []vfs.LockOwner) {
	for _, id := range c.client.FormerIDs() {
		server := cluster.ClientIdentity(id).ServerOwner(c.p.cfg.Scope)
		digests = append(digests, digestAt(server, c.client.LockName(), owner))
	}
	return digests
}

// Remind tells the front-end that some of its clients have state in a volume that has moved to another pool.
func (p *Program) Remind(id vfs.VolumeID, clients []uint64) {
	if p.fs.Absent(id) == nil {
		return
	}
	for _, client := range clients {
		c := p.state.Client(client)
		if c == nil {
			continue
		}
		c.Remind(id, p.cfg.Now())
		if c.Loaded() { // it may have asked the previous front-end for the location
			excuseFollower(c, c.LoadedAt())
		}
	}
}

// announceMoves adds SEQ4_STATUS_LEASE_MOVED to the result of SEQUENCE if that is due. Linux gives up a mount if the
// reply with its fs_locations has the flag. It also reacts by using the root of each mount of this server, and could
// crash if the request came from a mount or an unmount, which has no root. So only these requests get the flag:
//
//   - A lone SEQUENCE, with which an idle client renews its lease.
//   - A request that only a program sends, such as an OPEN or a WRITE.
//   - A request for names or attributes, if the client has sent none of the others for a lease. It is then polling.
func (c *compound) announceMoves() {
	if c.session == nil || !c.client.HasDepartures() {
		return
	}
	now := c.p.cfg.Now()
	if c.hasCur && c.at.Absent() != nil {
		c.client.NoteReferred(c.cur.Volume)
		c.client.PostponeNotices(now)
		return
	}
	absent := func(id vfs.VolumeID) bool { return c.fs.Absent(id) != nil }
	// At an address that does not fail over, the failure of one node would cost the client its locks. They are safer with its migrant.
	worthFollowing := func(id vfs.VolumeID) bool {
		a := c.fs.Absent(id)
		return a != nil && !a.Locate().NoFailover
	}
	due := false
	switch op := c.operationOnHandle(); {
	case c.ops == 1:
		due = c.client.LeaseMoved(now, absent)
	case comesFromProgram(op):
		due = c.client.LeaseMovedWhileBusy(now, 0, worthFollowing)
	case op == proto.OpLookup, op == proto.OpAccess, op == proto.OpGetattr && c.ops == 3: // more operations can end with CLOSE
		due = c.client.LeaseMovedWhileBusy(now, cluster.Time(c.p.cfg.Lease), worthFollowing)
	}
	if due {
		c.addStatusFlag(proto.Seq4StatusLeaseMoved)
	}
}

// operationOnHandle returns the operation that follows SEQUENCE and PUTFH, or ILLEGAL if the request has another form.
func (c *compound) operationOnHandle() proto.Op {
	args := c.args
	args.Skip(4 + 16 + 4*4) // SEQUENCE
	if c.ops < 3 || proto.Op(args.Uint32()) != proto.OpPutfh {
		return proto.OpIllegal
	}
	args.Opaque(proto.FHSize)
	return proto.Op(args.Uint32())
}

// comesFromProgram reports whether Linux never begins a request with op while it mounts or unmounts. SAVEFH stands for RENAME and LINK.
func comesFromProgram(op proto.Op) bool {
	switch op {
	case proto.OpOpen, proto.OpRead, proto.OpReadPlus, proto.OpWrite, proto.OpLock, proto.OpLockt, proto.OpReaddir, proto.OpCreate:
		return true
	}
	return op == proto.OpSavefh
}
