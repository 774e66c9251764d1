package nfs4

import (
	"cmp"
	"math"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// The write delegation of a new file is recorded by the command that creates the file, so it costs
// no commit. If the client agrees, it gets no open and sends no CLOSE (OPEN_XOR_DELEGATION, RFC
// 9754 §4). The delegation's record then does the work of the open's: it keeps the file alive after
// an unlink, and makes seals and lifecycle rules wait. A client that still has the file open when
// the delegation is recalled opens it with CLAIM_DELEG_CUR_FH first.

// delegationSuffices reports whether a write delegation can replace the open. A share reservation
// needs an open, because it must outlast the delegation.
func (a *openArgs) delegationSuffices() bool {
	return a.wants&proto.ShareAccessWantOpenXorDelegation != 0 && a.deny == 0
}

// delegatesTimes reports whether the delegation of a new file includes its times.
func (c *compound) delegatesTimes(a *openArgs) bool {
	return c.p.cfg.DelegateTimes && a.wants&proto.ShareAccessWantDelegTimestamps != 0 && c.minor >= 2
}

// createdOther returns the stateid for the delegation of the file that this OPEN creates. It is
// the same when the request is executed again.
func (c *compound) createdOther(a *openArgs) vfs.StateID {
	return c.p.state.CreatedOther(c.client, a.access, c.delegatesTimes(a), c.newSalt())
}

// planDelegation returns the delegation to record if the OPEN creates its file in the current
// directory, or nil.
func (c *compound) planDelegation(a *openArgs) *vfs.State {
	if c.p.cfg.Delegate == nil || !c.p.cfg.DelegateWrite || a.access&proto.ShareAccessWrite == 0 {
		return nil
	}
	// The inode number is not known yet, and does not affect the scope.
	f := vfs.File{Volume: c.cur.Volume, Ino: math.MaxInt64}
	attr := vfs.Attr{Type: cluster.TypeRegular, Nlink: 1, Class: c.likelyClass()}
	if _, may := c.mayDelegate(a, f, &attr); !may || !c.recordDelegating(true) {
		return nil
	}
	return c.p.state.PlanDelegation(c.client, c.createdOther(a), c.req.Cred().UID, c.scopeOf(f))
}

// likelyClass returns the class of the current directory, if possible without a read index. Create
// checks the class again.
func (c *compound) likelyClass() cluster.Class {
	if dir, ok := c.fs.Peek(c.cur.Volume, c.cur.Ino); ok {
		return dir.Class
	}
	if dir, st := c.getattr(); st == proto.OK {
		return dir.Class
	}
	return cluster.Class{}
}

// holdDelegated is hold for a file that was created with a delegation.
func (c *compound) holdDelegated(a *openArgs, o *foundFile) (state.Stateid, proto.Status) {
	if a.delegationSuffices() {
		if o.delegation = c.grantCreated(a, o); o.delegation == nil {
			return c.hold(a, o.file)
		}
		o.noOpen = true
		return state.Anonymous, proto.OK
	}
	sid, st := c.hold(a, o.file)
	if st == proto.OK {
		o.delegation = c.grantCreated(a, o)
	} else if !c.replay {
		c.p.dropOne(c.call.Context(), droppedState{o.file, c.createdOther(a)})
	}
	return sid, st
}

// grantCreated grants the delegation that Create has recorded. If it cannot, it deletes the record
// and returns nil.
func (c *compound) grantCreated(a *openArgs, o *foundFile) *state.Delegation {
	m, other := c.p.state, c.createdOther(a)
	if c.replay {
		// The record is from before a failover, so adopt is responsible for it. It may have been
		// recalled or revoked since, and that front-end may have had another DelegateTimes.
		alternative := m.CreatedOther(c.client, a.access, !c.delegatesTimes(a), c.newSalt())
		return cmp.Or(m.Again(c.client, other, o.file), m.Again(c.client, alternative, o.file))
	}
	if c.fs.Open(&c.req, o.file) == nil {
		if d, _ := m.Offer(c.client, o.file, &o.attr, a.access, c.req.Cred().UID, other, c.p.cfg.Now()); d != nil {
			d.SetScope(c.scopeOf(o.file))
			if m.Grant(d) {
				return d
			}
		}
		c.fs.Close(o.file)
	}
	c.p.dropOne(c.call.Context(), droppedState{o.file, other})
	return nil
}
