package client

import (
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// A CallbackAddr is where an NFSv4.0 server can call the client: a universal address (RFC 5665
// §5.2.3.3), such as "tcp" and "192.0.2.5.3.2". The zero value disables callbacks.
type CallbackAddr struct {
	Program     uint32
	Netid, Addr string
	Ident       uint32
}

// Setclientid appends SETCLIENTID (RFC 7530 §16.33).
func (c *Compound) Setclientid(verifier uint64, id []byte, cb CallbackAddr) *Compound {
	if cb == (CallbackAddr{}) {
		cb = CallbackAddr{Program: proto.CBProgram, Netid: "tcp", Addr: "0.0.0.0.0.0"}
	}
	e := c.Op(proto.OpSetclientid)
	e.Uint64(verifier)
	e.Opaque(id)
	e.Uint32(cb.Program)
	e.String(cb.Netid)
	e.String(cb.Addr)
	e.Uint32(cb.Ident)
	return c
}

// SetclientidConfirm appends SETCLIENTID_CONFIRM (RFC 7530 §16.34).
func (c *Compound) SetclientidConfirm(id, verifier uint64) *Compound {
	e := c.Op(proto.OpSetclientidConfirm)
	e.Uint64(id)
	e.Uint64(verifier)
	return c
}

// Renew appends RENEW (RFC 7530 §16.29).
func (c *Compound) Renew(id uint64) *Compound {
	c.Op(proto.OpRenew).Uint64(id)
	return c
}

// ReleaseLockowner appends RELEASE_LOCKOWNER (RFC 7530 §16.37).
func (c *Compound) ReleaseLockowner(id uint64, owner []byte) *Compound {
	e := c.Op(proto.OpReleaseLockowner)
	e.Uint64(id)
	e.Opaque(owner)
	return c
}

// OpenConfirm appends OPEN_CONFIRM (RFC 7530 §16.18).
func (c *Compound) OpenConfirm(s Stateid, seq uint32) *Compound {
	c.sequenced = true
	e := c.Op(proto.OpOpenConfirm)
	PutStateid(e, s)
	e.Uint32(seq)
	return c
}

// OpenDowngrade appends OPEN_DOWNGRADE. Only NFSv4.0 uses seq.
func (c *Compound) OpenDowngrade(s Stateid, seq, access, deny uint32) *Compound {
	c.sequenced, c.cache = true, true
	e := c.Op(proto.OpOpenDowngrade)
	PutStateid(e, s)
	e.Uint32(seq)
	e.Uint32(access)
	e.Uint32(deny)
	return c
}

// CloseSeq appends CLOSE with a sequence number of the open-owner, for NFSv4.0.
func (c *Compound) CloseSeq(seq uint32, s Stateid) *Compound {
	c.sequenced, c.cache = true, true
	e := c.Op(proto.OpClose)
	e.Uint32(seq)
	PutStateid(e, s)
	return c
}

// LockSeq appends LOCK with sequence numbers, for NFSv4.0: of the open-owner and the
// lock-owner if lock is nil, and of the lock-owner alone otherwise.
func (c *Compound) LockSeq(client uint64, l *Range, openSeq uint32, open Stateid, lock *Stateid, lockSeq uint32, owner []byte, reclaim bool) *Compound {
	c.sequenced = true
	return c.appendLock(client, l, openSeq, open, lock, lockSeq, owner, reclaim)
}

// UnlockSeq appends LOCKU with a sequence number of the lock-owner, for NFSv4.0.
func (c *Compound) UnlockSeq(l *Range, seq uint32, s Stateid) *Compound {
	c.sequenced, c.cache = true, true
	e := c.Op(proto.OpLocku)
	e.Uint32(l.Type)
	e.Uint32(seq)
	PutStateid(e, s)
	e.Uint64(l.Offset)
	e.Uint64(l.Length)
	return c
}

// GetAttrs decodes an fattr4.
func GetAttrs(d *xdr.Decoder) (a Attrs, err error) {
	err = getAttrs(d, &a)
	return a, err
}
