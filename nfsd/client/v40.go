package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// An owner is an NFSv4.0 open-owner or lock-owner. Its requests have sequence ids (RFC 7530
// §9.1.7), and only one is in flight at a time.
type owner struct {
	mu  sync.Mutex
	seq uint32 // of the next request
}

// SeqAdvances reports whether a reply with status st consumes an NFSv4.0 owner's sequence id
// (RFC 7530 §9.1.7).
func SeqAdvances(st proto.Status) bool {
	switch st {
	case proto.ErrStaleClientid, proto.ErrStaleStateid, proto.ErrBadStateid, proto.ErrBadSeqid,
		proto.ErrBadxdr, proto.ErrResource, proto.ErrNofilehandle, proto.ErrMoved:
		return false
	}
	return true
}

// owner40 returns the owner with a name. kind is "open" or "lock".
func (c *Client) owner40(kind string, name []byte) *owner {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.owners == nil {
		c.owners = make(map[string]*owner)
	}
	k := kind + "\x00" + string(name)
	o := c.owners[k]
	if o == nil {
		o = &owner{seq: 1}
		c.owners[k] = o
	}
	return o
}

// establish40 obtains a client id with SETCLIENTID and SETCLIENTID_CONFIRM (RFC 7530 §16.33).
func (c *Client) establish40(ctx context.Context) error {
	ops := NewCompound().Setclientid(c.opt.Verifier, c.opt.Owner, c.opt.CallbackAddr)
	var id, verifier uint64
	if err := c.query(ctx, ops, func(d *xdr.Decoder) { id, verifier = d.Uint64(), d.Uint64() }); err != nil {
		return err
	}
	if err := c.exec(ctx, NewCompound().SetclientidConfirm(id, verifier)); err != nil {
		return err
	}
	c.mu.Lock()
	c.id = clientID{id: id}
	c.mu.Unlock()
	return nil
}

// do40 sends an NFSv4.0 compound. After a lost connection, it retransmits with the same XID.
// After DELAY or GRACE, it retries with a new XID, unless the compound carries an owner's
// sequence id.
func (c *Client) do40(ctx context.Context, ops *Compound) (*Results, error) {
	for backoff := retryBackoff; ; {
		xid := c.xid.Add(1)
		var r *Results
		for {
			var err error
			if r, err = c.SendXID(ctx, int(xid)%len(c.conns), xid, ops); err == nil {
				break
			}
			if !lost(err) {
				return nil, err
			}
			c.stats.retries.Add(1)
			if !backoff.Sleep(ctx) {
				return nil, err
			}
		}
		if c.opt.NoRetry || ops.sequenced || r.Status != proto.ErrDelay && r.Status != proto.ErrGrace {
			return r, nil
		}
		r.Release()
		c.stats.retries.Add(1)
		if !backoff.Sleep(ctx) {
			return nil, ctx.Err()
		}
	}
}

// SendXID sends an NFSv4.0 compound once over connection i, with the given XID. Reusing an XID
// makes a retransmission.
func (c *Client) SendXID(ctx context.Context, i int, xid uint32, ops *Compound) (*Results, error) {
	return c.send(ctx, i, xid, 0, ops, nil)
}

// samePort connects over TCP from the previous connection's port if that is still free, as Linux
// does, because servers recognize retransmissions by it. The first connection uses a port
// outside the kernel's ephemeral range.
func samePort(ctx context.Context, addr string, before net.Addr) (net.Conn, error) {
	if before == nil {
		if nc, ok, err := dialReserved(ctx, addr); ok {
			return nc, err
		}
	}
	for range ownTries {
		if before != nil {
			break
		}
		own := &net.TCPAddr{Port: firstOwn + rand.IntN(endOwn-firstOwn)}
		if nc, err := dialFrom(ctx, addr, own); err == nil || !taken(err) {
			return nc, err
		}
	}
	// Another program of this machine may have the port for a moment.
	for end := time.Now().Add(portWait); ; time.Sleep(10 * time.Millisecond) {
		nc, err := dialFrom(ctx, addr, before)
		switch {
		case err == nil || before == nil || ctx.Err() != nil:
			return nc, err
		case time.Now().Before(end) && taken(err):
			continue
		}
		return dialTCP(ctx, addr)
	}
}

// dialFrom connects from an address, or from any if that is nil.
func dialFrom(ctx context.Context, addr string, from net.Addr) (net.Conn, error) {
	d := net.Dialer{LocalAddr: from, Control: func(_, _ string, rc syscall.RawConn) error {
		var err error
		if cerr := rc.Control(func(fd uintptr) {
			err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
		}); cerr != nil {
			return cerr
		}
		return err
	}}
	return d.DialContext(ctx, "tcp", addr)
}

// taken reports whether err means that the source port is in use.
func taken(err error) bool {
	return errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, syscall.EADDRNOTAVAIL)
}

const (
	// portWait is how long to wait for a source port that is in use.
	portWait = 2 * time.Second
	// The source ports below Linux's ephemeral range, and how many a connection tries.
	firstOwn, endOwn = 20_000, 32_768
	ownTries         = 8
)

// Renew renews the lease of an NFSv4.0 client (RFC 7530 §16.29).
func (c *Client) Renew(ctx context.Context) error {
	return c.exec(ctx, NewCompound().Renew(c.ID()))
}

// numbered sends an owner's request until the reply is neither DELAY nor GRACE. make builds the
// request for a sequence id, and take decodes its results.
func (c *Client) numbered(ctx context.Context, o *owner, make func(seq uint32) *Compound, take func(*Results) error) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	for backoff := retryBackoff; ; {
		r, err := c.do40(ctx, make(o.seq))
		if err != nil {
			return err
		}
		if SeqAdvances(r.Status) {
			o.seq++
		}
		if c.opt.NoRetry || r.Status != proto.ErrDelay && r.Status != proto.ErrGrace {
			return r.consume(take)
		}
		r.Release()
		c.stats.retries.Add(1)
		if !backoff.Sleep(ctx) {
			return ctx.Err()
		}
	}
}

// open40 is open for NFSv4.0. It confirms the owner if the server requires that.
func (c *Client) open40(ctx context.Context, at FH, name string, f *File, a *Attrs) error {
	o := c.owner40("open", f.how.Owner)
	var flags uint32
	err := c.numbered(ctx, o, func(seq uint32) *Compound {
		how := f.how
		how.Seqid = seq
		return NewCompound().PutFH(at).Open(c.ID(), name, &how).Plain(proto.OpGetfh).Getattr(StatAttrs...)
	}, func(r *Results) (err error) {
		d, err := r.OK(proto.OpPutfh, proto.OpOpen)
		if err != nil {
			return err
		}
		if f.state, flags, err = GetOpen(d); err != nil {
			return err
		}
		return r.handleAndAttrs(&f.fh, a)
	})
	if err != nil || flags&proto.OpenResultConfirm == 0 {
		return err
	}
	return c.numbered(ctx, o, func(seq uint32) *Compound {
		return NewCompound().PutFH(f.fh).OpenConfirm(f.state, seq)
	}, func(r *Results) error {
		d, err := r.OK(proto.OpPutfh, proto.OpOpenConfirm)
		if err != nil {
			return err
		}
		f.state = GetStateid(d)
		return nil
	})
}

// close40 closes the file.
func (f *File) close40(ctx context.Context) error {
	return f.c.numbered(ctx, f.c.owner40("open", f.how.Owner), func(seq uint32) *Compound {
		return NewCompound().PutFH(f.fh).CloseSeq(seq, f.Stateid())
	}, func(r *Results) error {
		_, err := r.OK(proto.OpPutfh, proto.OpClose)
		return err
	})
}

// lock40 locks a range for an owner. The owner's first lock in a file also carries a sequence id
// of the open-owner.
func (f *File) lock40(ctx context.Context, name string, l Range) (s Stateid, err error) {
	take := func(r *Results) (err error) {
		s, err = lockResult(r)
		return err
	}
	lo := f.c.owner40("lock", []byte(name))
	if held := f.lockStateid(name); held != nil {
		err = f.c.numbered(ctx, lo, func(seq uint32) *Compound {
			return NewCompound().PutFH(f.fh).LockSeq(f.c.ID(), &l, 0, Stateid{}, held, seq, nil, false)
		}, take)
		return s, err
	}
	lo.mu.Lock()
	defer lo.mu.Unlock()
	err = f.c.numbered(ctx, f.c.owner40("open", f.how.Owner), func(seq uint32) *Compound {
		return NewCompound().PutFH(f.fh).LockSeq(f.c.ID(), &l, seq, f.Stateid(), nil, lo.seq, []byte(name), false)
	}, func(r *Results) error {
		if SeqAdvances(r.Status) {
			lo.seq++
		}
		return take(r)
	})
	return s, err
}

// unlock40 unlocks a range for an owner.
func (f *File) unlock40(ctx context.Context, name string, l Range, held Stateid) (s Stateid, err error) {
	err = f.c.numbered(ctx, f.c.owner40("lock", []byte(name)), func(seq uint32) *Compound {
		return NewCompound().PutFH(f.fh).UnlockSeq(&l, seq, held)
	}, func(r *Results) error {
		d, err := r.OK(proto.OpPutfh, proto.OpLocku)
		if err == nil {
			s = GetStateid(d)
		}
		return err
	})
	return s, err
}

// Downgrade reduces what an open-owner has open (OPEN_DOWNGRADE), in any minor version.
func (c *Client) Downgrade(ctx context.Context, f *File, owner []byte, access, deny uint32) error {
	take := func(r *Results) error {
		d, err := r.OK(proto.OpPutfh, proto.OpOpenDowngrade)
		if err != nil {
			return err
		}
		s := GetStateid(d)
		f.mu.Lock()
		f.state = s
		f.how.Access, f.how.Deny = access, deny
		f.mu.Unlock()
		return nil
	}
	make := func(seq uint32) *Compound {
		return NewCompound().PutFH(f.fh).OpenDowngrade(f.Stateid(), seq, access, deny)
	}
	if c.opt.V40 {
		return c.numbered(ctx, c.owner40("open", owner), make, take)
	}
	return c.run(ctx, make(0), take)
}

// LockStateid returns the stateid of an owner's locks of the file, if it has any.
func (f *File) LockStateid(owner string) (Stateid, bool) {
	s := f.lockStateid(owner)
	if s == nil {
		return Stateid{}, false
	}
	return *s, true
}

// SamePort reports whether connection i has the same source port as its predecessor.
func (c *Client) SamePort(i int) bool {
	l := c.conns[i]
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.same
}
