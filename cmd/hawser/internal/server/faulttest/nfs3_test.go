package faulttest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/tools/lin"
)

// The procedures of NFSv3 (RFC 1813 §3.3).
const (
	procGetattr  = 1
	procSetattr  = 2
	procLookup   = 3
	procReadlink = 5
	procRead     = 6
	procWrite    = 7
	procSymlink  = 10
	procRemove   = 12
	procRename   = 14
	procReaddir  = 16
	procCommit   = 21
)

// The sizes of fattr3 and wcc_attr, and the offset of the size in fattr3 (RFC 1813 §2.6).
const fattrSize, wccAttrSize, sizeInFattr = 84, 24, 20

// calls3 implements fileCalls for NFSv3. Hawser's file handles are the same in all versions, and so
// are the numbers of the errors that matter here.
type calls3 struct {
	rpc *client.Client
	xid *uint32 // of the latest call
}

// call makes an RPC. After a lost connection it retransmits with the same XID, like a hard mount.
func (c calls3) call(ctx context.Context, r oncrpc.Request, decode func(*xdr.Decoder) error) error {
	r.XID = atomic.AddUint32(c.xid, 1)
	r.Cred = oncrpc.Cred{Flavor: oncrpc.AuthSysF, Sys: &oncrpc.AuthSys{Machine: []byte("client")}}
	for backoff := (wait.Backoff{First: 5 * time.Millisecond, Max: time.Second}); ; {
		reply, err := c.rpc.RPC(ctx, 0, &r)
		if err == nil {
			defer reply.Release()
			err = decode(&reply.Results)
			return cmp.Or(err, reply.Results.Err())
		}
		_, network := errors.AsType[net.Error](err)
		if !network && !errors.Is(err, oncrpc.ErrClosed) || !backoff.Sleep(ctx) {
			return err
		}
	}
}

// nfs calls a procedure whose arguments begin with a file handle, and decodes its results if it succeeds.
// It repeats the call as a new one after NFS3ERR_JUKEBOX, except a WRITE or SETATTR, which may have taken effect.
func (c calls3) nfs(ctx context.Context, proc uint32, fh client.FH, args func(*xdr.Encoder), results func(*xdr.Decoder)) error {
	r := oncrpc.Request{Program: proto.Program, Version: 3, Procedure: proc, Encode: func(e *xdr.Encoder) {
		e.Opaque(fh)
		if args != nil {
			args(e)
		}
	}}
	for {
		err := c.call(ctx, r, func(d *xdr.Decoder) error {
			if status := proto.Status(d.Uint32()); status != proto.OK {
				return status
			}
			if results != nil {
				results(d)
			}
			return nil
		})
		if !errors.Is(err, proto.ErrDelay) || proc == procWrite || proc == procSetattr || !wait.Sleep(ctx, 100*time.Millisecond) {
			return err
		}
	}
}

// skipOptional skips a value that is preceded by whether it is present.
func skipOptional(d *xdr.Decoder, size int) {
	if d.Bool() {
		d.Skip(size)
	}
}

func skipWCC(d *xdr.Decoder) {
	skipOptional(d, wccAttrSize)
	skipOptional(d, fattrSize)
}

func byteRange(offset uint64, size int) func(*xdr.Encoder) {
	return func(e *xdr.Encoder) {
		e.Uint64(offset)
		e.Uint32(uint32(size))
	}
}

func (c calls3) write(ctx context.Context, to target, offset uint64, data []byte, stable uint32) (verifier uint64, err error) {
	var n, committed uint32
	err = c.nfs(ctx, procWrite, to.fh, func(e *xdr.Encoder) {
		byteRange(offset, len(data))(e)
		e.Uint32(stable)
		e.Opaque(data)
	}, func(d *xdr.Decoder) {
		skipWCC(d)
		n, committed, verifier = d.Uint32(), d.Uint32(), d.Uint64()
	})
	return verifier, cmp.Or(err, checkWritten(n, committed, data, stable))
}

func (c calls3) commit(ctx context.Context, fh client.FH) (verifier uint64, err error) {
	err = c.nfs(ctx, procCommit, fh, byteRange(0, 0), func(d *xdr.Decoder) {
		skipWCC(d)
		verifier = d.Uint64()
	})
	return verifier, err
}

func (c calls3) read(ctx context.Context, from target, offset uint64, size int) (data []byte, err error) {
	err = c.nfs(ctx, procRead, from.fh, byteRange(offset, size), func(d *xdr.Decoder) {
		skipOptional(d, fattrSize)
		d.Skip(8) // the count, and end of file
		data = bytes.Clone(d.Opaque(size))
	})
	return data, err
}

func (c calls3) size(ctx context.Context, fh client.FH) (size uint64, err error) {
	err = c.nfs(ctx, procGetattr, fh, nil, func(d *xdr.Decoder) {
		d.Skip(sizeInFattr)
		size = d.Uint64()
	})
	return size, err
}

func (c calls3) setSize(ctx context.Context, fh client.FH, size uint64) error {
	return c.nfs(ctx, procSetattr, fh, func(e *xdr.Encoder) {
		e.Raw(make([]byte, 3*4)) // no mode, owner or group
		e.Bool(true)
		e.Uint64(size)
		e.Raw(make([]byte, 3*4)) // no times, and no guard
	}, nil)
}

func (c calls3) list(ctx context.Context, dir client.FH) (names []string, err error) {
	err = c.nfs(ctx, procReaddir, dir, func(e *xdr.Encoder) {
		e.Uint64(0) // the cookie
		e.Uint64(0) // its verifier
		e.Uint32(4096)
	}, func(d *xdr.Decoder) {
		skipOptional(d, fattrSize)
		d.Uint64() // the cookie verifier
		for d.Bool() {
			d.Uint64() // the file id
			name := d.String(255)
			d.Uint64() // the cookie
			if name != "." && name != ".." {
				names = append(names, name)
			}
		}
	})
	return names, err
}

func (c calls3) symlink(ctx context.Context, dir client.FH, name string) (fh client.FH, err error) {
	err = c.nfs(ctx, procSymlink, dir, func(e *xdr.Encoder) {
		e.String(name)
		e.Raw(make([]byte, 6*4)) // an sattr3 that sets nothing
		e.String(name)
	}, func(d *xdr.Decoder) {
		if d.Bool() {
			fh = bytes.Clone(d.Opaque(64))
		}
	})
	return fh, err
}

func (c calls3) onName(ctx context.Context, dir client.FH, n lin.Name, name, to string) (link string, err error) {
	switch n.Op {
	case lin.Create:
		return "", c.nfs(ctx, procSymlink, dir, func(e *xdr.Encoder) {
			e.String(name)
			e.Raw(make([]byte, 6*4)) // an sattr3 that sets nothing
			e.String(strconv.FormatUint(uint64(n.New), 10))
		}, nil)
	case lin.Remove:
		return "", c.nfs(ctx, procRemove, dir, func(e *xdr.Encoder) { e.String(name) }, nil)
	case lin.Rename:
		return "", c.nfs(ctx, procRename, dir, func(e *xdr.Encoder) {
			e.String(name)
			e.Opaque(dir)
			e.String(to)
		}, nil)
	}
	return c.readLink(ctx, dir, name)
}

// readLink looks up a link and reads it. It starts again if the link is removed between the two calls.
func (c calls3) readLink(ctx context.Context, dir client.FH, name string) (link string, err error) {
	for {
		var fh client.FH
		err = c.nfs(ctx, procLookup, dir, func(e *xdr.Encoder) { e.String(name) }, func(d *xdr.Decoder) { fh = bytes.Clone(d.Opaque(64)) })
		if err != nil {
			return "", err
		}
		err = c.nfs(ctx, procReadlink, fh, nil, func(d *xdr.Decoder) {
			skipOptional(d, fattrSize)
			link = d.String(100)
		})
		if !errors.Is(err, proto.ErrStale) || !wait.Sleep(ctx, time.Millisecond) {
			return link, err
		}
	}
}
