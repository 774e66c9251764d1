package nlm

import (
	"errors"
	"math"
	"net/netip"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/nfsd/nlmhost"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

const (
	program   = 100021
	version   = 4
	maxNetobj = 1024 // bytes in a cookie, file handle or owner handle
)

// Procedures (RFC 1813 §6.2).
const (
	procNull = iota
	procTest
	procLock
	procCancel
	procUnlock
	procGranted
	procTestMsg
	procLockMsg
	procCancelMsg
	procUnlockMsg
	procGrantedMsg
	procTestRes
	procLockRes
	procCancelRes
	procUnlockRes
	procGrantedRes

	procShare   = 20
	procUnshare = 21
	procNMLock  = 22
	procFreeAll = 23

	toMsg = procTestMsg - procTest // from a procedure to its _MSG form
	toRes = procTestRes - procTest // and to its _RES form
)

// A status is an nlm4_stats.
type status uint32

const (
	granted status = iota
	denied
	noLocks
	blocked
	retryLater // NLM4_DENIED_GRACE_PERIOD, the only status that makes a client retry
	deadlock
	readOnly
	staleHandle
	tooBig
	failed
)

func statusOf(err error) status {
	var errno cluster.Errno
	switch {
	case err == nil:
		return granted
	case errors.Is(err, guard.ErrFlavor):
		return failed
	case !errors.As(err, &errno):
		return retryLater
	}
	switch errno {
	case cluster.ELOCKED, cluster.ESHARE:
		return denied
	case cluster.ENOSPC, cluster.EVERSION:
		return noLocks
	case cluster.EAGAIN, cluster.EDELEG, cluster.EFENCED:
		return retryLater
	case cluster.EROFS:
		return readOnly
	case cluster.ESTALE, cluster.EBADHANDLE:
		return staleHandle
	case cluster.EFBIG:
		return tooBig
	}
	return failed
}

// A claim is an nlm4_lock together with how it arrived: all that a later grant needs.
// Retries of a request have equal claims.
type claim struct {
	nlmhost.Owner
	server          netip.Addr // the address that the client called
	datagram, async bool

	fileHandle, ownerHandle string
	offset, length          uint64 // a length of 0 extends to the end of any file
	exclusive               bool
}

func (c *claim) decodeNames(d *xdr.Decoder) {
	c.Name, c.fileHandle, c.ownerHandle = d.String(nlmhost.MaxName), d.String(maxNetobj), d.String(maxNetobj)
}

func (c *claim) decodeLock(d *xdr.Decoder) {
	c.decodeNames(d)
	c.SVID, c.offset, c.length = d.Uint32(), d.Uint64(), d.Uint64()
}

func (c *claim) encodeLock(e *xdr.Encoder) {
	e.String(c.Name)
	e.String(c.fileHandle)
	e.String(c.ownerHandle)
	e.Uint32(c.SVID)
	e.Uint64(c.offset)
	e.Uint64(c.length)
}

// end returns the last byte of the range.
func (c *claim) end() (uint64, error) {
	switch {
	case c.length == 0 || c.length == math.MaxUint64:
		return math.MaxUint64, nil
	case c.length-1 > math.MaxUint64-c.offset:
		return 0, cluster.EFBIG
	}
	return c.offset + c.length - 1, nil
}

// callback encodes c as a lockwait.Waiter.Callback, which nodes exchange.
func (c *claim) callback() string {
	var e xdr.Encoder
	e.Opaque(c.Encode())
	e.String(c.server.String())
	e.Bool(c.datagram)
	e.Bool(c.async)
	e.Bool(c.exclusive)
	c.encodeLock(&e)
	return string(e.Bytes())
}

func parseCallback(callback string) (claim, bool) {
	d := xdr.NewDecoder([]byte(callback))
	owner, ok := nlmhost.Decode(d.Opaque(maxNetobj))
	server, err := netip.ParseAddr(d.String(maxNetobj))
	c := claim{Owner: owner, server: server, datagram: d.Bool(), async: d.Bool(), exclusive: d.Bool()}
	c.decodeLock(d)
	return c, ok && err == nil && d.Err() == nil
}

// args are the arguments of any procedure.
type args struct {
	claim
	proc           uint32 // the synchronous form, if async is set
	cookie         string
	block, reclaim bool
	deny, access   uint32 // of a share; the bits are those of vfs.State
	result         status // of a _RES procedure
}

func (a *args) isLock() bool { return a.proc == procLock || a.proc == procNMLock }

// decode reports whether the procedure exists. Malformed arguments set d.Err.
func (a *args) decode(proc uint32, d *xdr.Decoder) bool {
	if a.async = procTestMsg <= proc && proc <= procGrantedMsg; a.async {
		proc -= toMsg
	}
	if a.proc = proc; proc == procFreeAll {
		a.Name, a.State = d.String(nlmhost.MaxName), d.Uint32()
		return true
	}
	a.cookie = d.String(maxNetobj)
	switch proc {
	case procTest, procGranted:
		a.exclusive = d.Bool()
		a.decodeLock(d)
	case procLock, procNMLock:
		a.block, a.exclusive = d.Bool(), d.Bool()
		a.decodeLock(d)
		a.reclaim, a.State = d.Bool(), d.Uint32()
		if proc == procNMLock { // the client has no status monitor and takes no callbacks
			a.block, a.State = false, 0
		}
	case procCancel:
		a.block, a.exclusive = d.Bool(), d.Bool()
		a.decodeLock(d)
	case procUnlock:
		a.decodeLock(d)
	case procShare, procUnshare:
		a.decodeNames(d)
		a.deny, a.access, a.reclaim = d.Uint32(), d.Uint32(), d.Bool()
		if a.deny|a.access > uint32(vfs.ShareRead|vfs.ShareWrite) {
			d.Fail(cluster.EINVAL)
		}
	case procTestRes, procLockRes, procCancelRes, procUnlockRes, procGrantedRes:
		a.result = status(d.Uint32())
	default:
		return false
	}
	return true
}

// encodeResult returns the results of a procedure. holder is the conflict of a denied TEST.
func (a *args) encodeResult(st status, holder *vfs.Lock) []byte {
	var e xdr.Encoder
	e.String(a.cookie)
	e.Uint32(uint32(st))
	switch {
	case a.proc == procShare || a.proc == procUnshare:
		e.Uint32(0) // sequence
	case holder != nil:
		owner, _ := nlmhost.Decode(holder.Wire) // an NFSv4 owner is process 0
		e.Bool(holder.Exclusive)
		e.Uint32(owner.SVID)
		e.Opaque(nil)
		e.Uint64(holder.Start)
		if holder.End >= math.MaxInt64 {
			e.Uint64(0)
		} else {
			e.Uint64(holder.End - holder.Start + 1)
		}
	}
	return e.Bytes()
}
