package nfs3

import (
	"github.com/hawserfs/hawser/nfsd/internal/shared"
	"github.com/hawserfs/hawser/vfs"
)

// This file keeps a volume without a quorum from holding all of a connection; see package places.

// takePlaces admits the request to the volume of its first operand. The origin of a change must be set.
// After vfs.ErrNoQuorum, the client may repeat the request as a new one, unless it is postponed.
func (r *request) takePlaces() error {
	id, volume := r.p.id, r.obj.File.Volume
	r.places.Release() // those of an earlier attempt
	if id.TakePlaces(r.call, &r.places, volume) {
		return nil
	}
	if !id.Refuses(r.kind(), volume, r.origin) {
		if r.call.Procedure != procWrite {
			return nil
		}
		r.postponed = true
		return vfs.ErrNoQuorum
	}
	// Linux sends a GETACL before it creates a file, and repeats an ACL call only if that gets no reply.
	if r.isACLCall() && !r.call.OmitReply() {
		return nil
	}
	r.placeless = true
	return vfs.ErrNoQuorum
}

// kind classifies the request for shared.Identity.Refuses.
func (r *request) kind() shared.RequestKind {
	switch {
	case r.proc.flags&modifies == 0:
		return shared.Read
	case r.call.Procedure == procWrite && !r.tookOver:
		return shared.NewChange
	}
	return shared.PossibleReplay
}

// dropsRetransmission reports whether the call ends without a reply, because an earlier transmission on the same
// connection will be answered. Linux repeats a waiting call every minute, which would fill the connection. The copy
// could also be executed after the earlier transmission was refused, when the client has repeated it as a new call.
func (r *request) dropsRetransmission() bool {
	if r.call.Conn == nil {
		return false
	}
	running, sameConn := r.p.replies.Follow(r.key, r.call.Conn.ID())
	if !running {
		return false
	}
	if !sameConn { // it waits for the reply, so it counts like the request itself
		r.call.NeedPlaces(&r.places)
		r.places.TryTake()
		return false
	}
	return r.call.OmitReply()
}
