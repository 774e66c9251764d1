package client

import (
	"context"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// An Offload is the result of a copy.
type Offload struct {
	Status proto.Status
	Count  uint64 // bytes that were copied
	// These fields are valid if Status is OK.
	Committed uint32
	Verifier  uint64
}

// offload is CB_OFFLOAD (RFC 7862 §16.1).
func (s *callbackService) offload(d *xdr.Decoder) proto.Status {
	d.Opaque(proto.FHSize)
	id := GetStateid(d)
	o := Offload{Status: proto.Status(d.Uint32())}
	if o.Status == proto.OK {
		for range d.Count(1, 16) {
			GetStateid(d)
		}
		o.Count, o.Committed, o.Verifier = d.Uint64(), d.Uint32(), d.Uint64()
	} else {
		o.Count = d.Uint64()
	}
	if d.Err() != nil {
		return proto.ErrBadxdr
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.executed[proto.CBOffload]++
	s.offloads[id] = o
	close(s.ended)
	s.ended = make(chan struct{})
	return proto.OK
}

// Copied is the result of a COPY.
type Copied struct {
	Offload
	Copy *Copying // not nil if the copy continues asynchronously
}

// A Copying is an asynchronous copy.
type Copying struct {
	f  *File
	id Stateid
}

// CopyRange copies n bytes of src at srcOff to f at off, in one COPY. A zero n copies to the end
// of src. Unless synchronous is set, the server may reply before it has finished.
func (f *File) CopyRange(ctx context.Context, off uint64, src *File, srcOff, n uint64, synchronous bool) (c Copied, err error) {
	err = f.with(func(s Stateid) error {
		ops := NewCompound().PutFH(src.fh).Plain(proto.OpSavefh).PutFH(f.fh)
		ops.Cached(true)
		e := ops.Op(proto.OpCopy)
		PutStateid(e, src.Stateid())
		PutStateid(e, s)
		e.Uint64(srcOff)
		e.Uint64(off)
		e.Uint64(n)
		e.Bool(true) // consecutive
		e.Bool(synchronous)
		e.Uint32(0) // no source servers: an intra-server copy
		return f.c.query(ctx, ops, func(d *xdr.Decoder) {
			c = Copied{}
			for range d.Count(1, 16) {
				c.Copy = &Copying{f, GetStateid(d)}
			}
			c.Count, c.Committed, c.Verifier = d.Uint64(), d.Uint32(), d.Uint64()
		})
	})
	return c, err
}

// Of returns a Copying with the same stateid, and another destination.
func (c *Copying) Of(f *File) *Copying { return &Copying{f, c.id} }

// Wait waits for the server's CB_OFFLOAD, and returns the result of the copy.
func (c *Copying) Wait(ctx context.Context) (Offload, error) {
	s := c.f.c.cb
	for {
		s.mu.Lock()
		o, ok := s.offloads[c.id]
		delete(s.offloads, c.id)
		ended := s.ended
		s.mu.Unlock()
		if ok {
			return o, nil
		}
		select {
		case <-ended:
		case <-ctx.Done():
			return Offload{}, ctx.Err()
		}
	}
}

// Status returns the progress of the copy (OFFLOAD_STATUS). If ended is true, st is its final
// status.
func (c *Copying) Status(ctx context.Context) (done uint64, ended bool, st proto.Status, err error) {
	ops := NewCompound().PutFH(c.f.fh)
	PutStateid(ops.Op(proto.OpOffloadStatus), c.id)
	err = c.f.c.query(ctx, ops, func(d *xdr.Decoder) {
		done = d.Uint64()
		for range d.Count(1, 4) {
			ended, st = true, proto.Status(d.Uint32())
		}
	})
	return done, ended, st, err
}

// Cancel stops the copy (OFFLOAD_CANCEL). Nothing is copied after it returns.
func (c *Copying) Cancel(ctx context.Context) error {
	ops := NewCompound().PutFH(c.f.fh).Cached(true)
	PutStateid(ops.Op(proto.OpOffloadCancel), c.id)
	return c.f.c.exec(ctx, ops)
}
