package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// A File is an open file. Its methods can be called concurrently.
type File struct {
	c  *Client
	fh FH

	mu    sync.Mutex
	how   OpenHow
	state Stateid
	locks map[string]*lockState

	delegation Delegation
}

// FH returns the file's handle.
func (f *File) FH() FH { return f.fh }

// Stateid returns the open stateid.
func (f *File) Stateid() Stateid {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state
}

// with calls do with the open stateid, and retries if a reclaim has replaced that meanwhile.
func (f *File) with(do func(Stateid) error) error {
	for {
		s := f.Stateid()
		err := do(s)
		if !outdated(err) || f.Stateid() == s {
			return err
		}
	}
}

// outdated reports whether err says that the server does not know a stateid.
func outdated(err error) bool {
	return errors.Is(err, proto.ErrBadStateid) || errors.Is(err, proto.ErrStaleStateid)
}

// Open opens dir/name as how says (nil: for reading), and returns its attributes too.
func (c *Client) Open(ctx context.Context, dir FH, name string, how *OpenHow) (*File, Attrs, error) {
	if how == nil {
		how = &OpenHow{}
	}
	h := *how
	h.Claim = proto.ClaimNull
	return c.open(ctx, dir, name, h)
}

// OpenFH opens a file by its handle (CLAIM_FH).
func (c *Client) OpenFH(ctx context.Context, fh FH, access uint32) (*File, Attrs, error) {
	return c.OpenHandle(ctx, fh, &OpenHow{Access: access})
}

// OpenHandle is OpenFH with the options of Open.
func (c *Client) OpenHandle(ctx context.Context, fh FH, how *OpenHow) (*File, Attrs, error) {
	h := *how
	h.Claim = proto.ClaimFH
	return c.open(ctx, fh, "", h)
}

// CreateFile opens dir/name for reading and writing, and creates it if it is not there.
func (c *Client) CreateFile(ctx context.Context, dir FH, name string, mode uint32) (*File, error) {
	f, _, err := c.Open(ctx, dir, name, &OpenHow{
		Access: proto.ShareAccessBoth, Create: true, Mode: proto.Unchecked, Set: SetAttr{Mode: &mode},
	})
	return f, err
}

func (c *Client) open(ctx context.Context, at FH, name string, how OpenHow) (*File, Attrs, error) {
	if how.Owner == nil {
		how.Owner = c.newOwner("open")
	}
	if c.opt.Callbacks && how.Access&proto.ShareAccessWantDelegMask == 0 && how.Claim != proto.ClaimPrevious {
		// Decline delegations unless the caller has asked for one.
		how.Access = max(how.Access, proto.ShareAccessRead) | proto.ShareAccessWantNoDeleg
	}
	f := &File{c: c, how: how, locks: make(map[string]*lockState)}
	var a Attrs
	open := c.open41
	if c.opt.V40 {
		open = c.open40
	}
	if err := open(ctx, at, name, f, &a); err != nil {
		return nil, Attrs{}, err
	}
	c.mu.Lock()
	c.files[f] = struct{}{}
	c.mu.Unlock()
	return f, a, nil
}

// open41 sends the OPEN of f in a session.
func (c *Client) open41(ctx context.Context, at FH, name string, f *File, a *Attrs) error {
	ops := NewCompound().PutFH(at).Open(c.ID(), name, &f.how).Plain(proto.OpGetfh).Getattr(StatAttrs...)
	return c.run(ctx, ops, func(r *Results) error {
		d, err := r.OK(proto.OpPutfh, proto.OpOpen)
		if err != nil {
			return err
		}
		if f.state, f.delegation, err = getOpenDelegation(d); err != nil {
			return err
		}
		return r.handleAndAttrs(&f.fh, a)
	})
}

// newOwner returns a unique name for an open-owner or lock-owner.
func (c *Client) newOwner(kind string) []byte {
	return strconv.AppendUint(append(append(make([]byte, 0, 16), kind...), ' '), c.names.Add(1), 10)
}

// getOpenDelegation decodes OPEN's result.
func getOpenDelegation(d *xdr.Decoder) (s Stateid, g Delegation, err error) {
	s, _ = getOpenHead(d)
	g, err = getDelegation(d)
	return s, g, err
}

// GetOpen decodes OPEN's result with its flags. A delegation is an error.
func GetOpen(d *xdr.Decoder) (s Stateid, flags uint32, err error) {
	s, flags = getOpenHead(d)
	g, err := getDelegation(d)
	if err == nil && g.Held() {
		err = fmt.Errorf("nfs: server granted an unrequested delegation of type %d", g.Type)
	}
	return s, flags, err
}

// getOpenHead decodes OPEN's result up to the delegation.
func getOpenHead(d *xdr.Decoder) (s Stateid, flags uint32) {
	s = GetStateid(d)
	GetChangeInfo(d)
	flags = d.Uint32()
	GetBitmap(d)
	return s, flags
}

// Close closes the file.
func (f *File) Close(ctx context.Context) error {
	var err error
	if f.c.opt.V40 {
		err = f.close40(ctx)
	} else {
		err = f.with(func(s Stateid) error {
			return f.c.exec(ctx, NewCompound().PutFH(f.fh).Close(s))
		})
	}
	if err == nil || outdated(err) {
		f.Forget()
	}
	return err
}

// Forget gives up the file without telling the server, so that it is not reclaimed.
func (f *File) Forget() {
	c := f.c
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.files, f)
}

// Read reads into p at off, in one READ. It returns the number of bytes read,
// and whether that is the end of the file.
func (f *File) Read(ctx context.Context, off uint64, p []byte) (n int, eof bool, err error) {
	err = f.with(func(s Stateid) error {
		return f.c.query(ctx, NewCompound().PutFH(f.fh).Read(s, off, len(p)), func(d *xdr.Decoder) {
			eof = d.Bool()
			n = copy(p, d.Opaque(len(p)))
		})
	})
	return n, eof, err
}

// ReadDiscard reads n bytes at off in one READ, and discards them.
func (f *File) ReadDiscard(ctx context.Context, off uint64, n int) (got int, err error) {
	err = f.with(func(s Stateid) error {
		return f.c.query(ctx, NewCompound().PutFH(f.fh).Read(s, off, n), func(d *xdr.Decoder) {
			d.Bool()
			got = len(d.Opaque(n))
		})
	})
	return got, err
}

// ReadAll reads the file from the start.
func (f *File) ReadAll(ctx context.Context) ([]byte, error) {
	var all []byte
	for {
		at := len(all)
		all = append(all, make([]byte, f.c.opt.MaxIO)...)
		n, eof, err := f.Read(ctx, uint64(at), all[at:])
		all = all[:at+n]
		if err != nil || eof {
			return all, err
		}
		if n == 0 {
			return all, io.ErrNoProgress
		}
	}
}

// Written is the result of a WRITE.
type Written struct {
	Count     int
	Committed uint32 // proto.Unstable, DataSync or FileSync
	Verifier  uint64
}

// Write writes p at off, in one WRITE.
func (f *File) Write(ctx context.Context, off uint64, p []byte, stable uint32) (w Written, err error) {
	err = f.with(func(s Stateid) error {
		return f.c.query(ctx, NewCompound().PutFH(f.fh).Write(s, off, p, stable), func(d *xdr.Decoder) {
			w = Written{Count: int(d.Uint32()), Committed: d.Uint32(), Verifier: d.Uint64()}
		})
	})
	return w, err
}

// WriteAll writes p at off, stably, in as many WRITEs as it takes.
func (f *File) WriteAll(ctx context.Context, off uint64, p []byte) error {
	for len(p) > 0 {
		w, err := f.Write(ctx, off, p[:min(len(p), f.c.opt.MaxIO)], proto.FileSync)
		if err != nil {
			return err
		}
		if w.Count == 0 || w.Committed != proto.FileSync {
			return fmt.Errorf("nfs: FILE_SYNC WRITE of %d bytes returned unexpected result %+v", len(p), w)
		}
		off += uint64(w.Count)
		p = p[w.Count:]
	}
	return nil
}

// Commit makes what was written unstably durable, and returns the verifier.
func (f *File) Commit(ctx context.Context) (verifier uint64, err error) {
	err = f.c.query(ctx, NewCompound().PutFH(f.fh).Commit(0, 0), func(d *xdr.Decoder) { verifier = d.Uint64() })
	return verifier, err
}

// Truncate sets the size.
func (f *File) Truncate(ctx context.Context, size uint64) error {
	return f.with(func(s Stateid) error {
		return f.c.Setattr(ctx, f.fh, s, &SetAttr{Size: &size})
	})
}

// Allocate allocates n bytes at off.
func (f *File) Allocate(ctx context.Context, off, n uint64) error {
	return f.space(ctx, proto.OpAllocate, off, n)
}

// Deallocate makes n bytes at off a hole.
func (f *File) Deallocate(ctx context.Context, off, n uint64) error {
	return f.space(ctx, proto.OpDeallocate, off, n)
}

func (f *File) space(ctx context.Context, op proto.Op, off, n uint64) error {
	return f.with(func(s Stateid) error {
		ops := NewCompound().PutFH(f.fh)
		e := ops.Op(op)
		PutStateid(e, s)
		e.Uint64(off)
		e.Uint64(n)
		return f.c.exec(ctx, ops)
	})
}

// Seek returns the next data or hole (proto.ContentData, ContentHole) at or after off.
func (f *File) Seek(ctx context.Context, off uint64, what uint32) (at uint64, eof bool, err error) {
	err = f.with(func(s Stateid) error {
		ops := NewCompound().PutFH(f.fh)
		e := ops.Op(proto.OpSeek)
		PutStateid(e, s)
		e.Uint64(off)
		e.Uint32(what)
		return f.c.query(ctx, ops, func(d *xdr.Decoder) { eof, at = d.Bool(), d.Uint64() })
	})
	return at, eof, err
}

// Clone makes n bytes (0: all to the end) of f at off share src's data at srcOff.
func (f *File) Clone(ctx context.Context, off uint64, src *File, srcOff, n uint64) error {
	return f.with(func(s Stateid) error {
		ops := NewCompound().PutFH(src.fh).Plain(proto.OpSavefh).PutFH(f.fh)
		e := ops.Op(proto.OpClone)
		PutStateid(e, src.Stateid())
		PutStateid(e, s)
		e.Uint64(srcOff)
		e.Uint64(off)
		e.Uint64(n)
		return f.c.exec(ctx, ops)
	})
}

// Copy copies n bytes (0: all to the end) of src at srcOff to f at off, in one
// synchronous COPY, and returns how many were copied.
func (f *File) Copy(ctx context.Context, off uint64, src *File, srcOff, n uint64) (copied uint64, err error) {
	c, err := f.CopyRange(ctx, off, src, srcOff, n, true)
	if err == nil && c.Copy != nil {
		err = fmt.Errorf("nfs: server returned an asynchronous result for a synchronous COPY")
	}
	return c.Count, err
}
