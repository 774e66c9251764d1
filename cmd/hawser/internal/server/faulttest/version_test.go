package faulttest

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/tools/lin"
)

// A version is a version of NFS.
type version int

const (
	v42 version = iota
	v40
	v3
	versions
)

func (v version) String() string { return [...]string{"NFSv4.2", "NFSv4.0", "NFSv3"}[v] }

// fileCalls are the requests that every version has. Each is retransmitted until it gets a reply,
// and a refusal is a proto.Status.
type fileCalls interface {
	// write writes all of data, and returns the write verifier.
	write(ctx context.Context, to target, offset uint64, data []byte, stable uint32) (verifier uint64, err error)
	commit(ctx context.Context, fh client.FH) (verifier uint64, err error)
	// read reads up to size bytes in one request.
	read(ctx context.Context, from target, offset uint64, size int) ([]byte, error)
	size(ctx context.Context, fh client.FH) (uint64, error)
	setSize(ctx context.Context, fh client.FH, size uint64) error
	// list returns the first names of a directory.
	list(ctx context.Context, dir client.FH) ([]string, error)
	// symlink creates a symbolic link, and returns its handle.
	symlink(ctx context.Context, dir client.FH, name string) (client.FH, error)
	// onName performs n on symbolic links. A lookup returns the link's target.
	onName(ctx context.Context, dir client.FH, n lin.Name, name, to string) (link string, err error)
}

// A target is a file, and the NFSv4 stateid for its I/O. The zero stateid needs no OPEN.
type target struct {
	fh    client.FH
	state client.Stateid
}

// checkWritten checks the result of a WRITE. No reply may call the data unstable.
func checkWritten(n, committed uint32, data []byte, stable uint32) error {
	if int(n) != len(data) || committed < max(stable, proto.DataSync) {
		return fmt.Errorf("%d of %d bytes were written, with stability %d", n, len(data), committed)
	}
	return nil
}

// calls4 implements fileCalls for NFSv4.
type calls4 struct{ *client.Client }

// exchange sends a compound, and hands its results to decode.
func (c calls4) exchange(ctx context.Context, ops *client.Compound, decode func(*client.Results) error) error {
	r, err := c.Do(ctx, ops)
	if err != nil {
		return err
	}
	defer r.Release()
	return decode(r)
}

// renew renews the client lease of an NFSv4.2 client.
func (c calls4) renew(ctx context.Context) error {
	return c.exchange(ctx, client.NewCompound(), (*client.Results).Err)
}

func (c calls4) write(ctx context.Context, to target, offset uint64, data []byte, stable uint32) (verifier uint64, err error) {
	ops := client.NewCompound().PutFH(to.fh).Write(to.state, offset, data, stable).Cached(true)
	err = c.exchange(ctx, ops, func(r *client.Results) error {
		d, err := r.OK(proto.OpPutfh, proto.OpWrite)
		if err != nil {
			return err
		}
		n, committed := d.Uint32(), d.Uint32()
		verifier = d.Uint64()
		return checkWritten(n, committed, data, stable)
	})
	return verifier, err
}

func (c calls4) commit(ctx context.Context, fh client.FH) (verifier uint64, err error) {
	err = c.exchange(ctx, client.NewCompound().PutFH(fh).Commit(0, 0), func(r *client.Results) error {
		d, err := r.OK(proto.OpPutfh, proto.OpCommit)
		if err == nil {
			verifier = d.Uint64()
		}
		return err
	})
	return verifier, err
}

func (c calls4) read(ctx context.Context, from target, offset uint64, size int) (data []byte, err error) {
	err = c.exchange(ctx, client.NewCompound().PutFH(from.fh).Read(from.state, offset, size), func(r *client.Results) error {
		d, err := r.OK(proto.OpPutfh, proto.OpRead)
		if err != nil {
			return err
		}
		d.Bool() // end of file
		data = bytes.Clone(d.Opaque(size))
		return nil
	})
	return data, err
}

func (c calls4) size(ctx context.Context, fh client.FH) (uint64, error) {
	a, err := c.Getattr(ctx, fh, proto.AttrSize)
	return a.Size, err
}

func (c calls4) setSize(ctx context.Context, fh client.FH, size uint64) error {
	ops := client.NewCompound().PutFH(fh).Setattr(client.Stateid{}, &client.SetAttr{Size: &size}).Cached(true)
	return c.exchange(ctx, ops, (*client.Results).Err)
}

func (c calls4) list(ctx context.Context, dir client.FH) (names []string, err error) {
	entries, _, _, err := c.Readdir(ctx, dir, 0, 0, 4096)
	for _, e := range entries {
		names = append(names, e.Name)
	}
	return names, err
}

func (c calls4) symlink(ctx context.Context, dir client.FH, name string) (client.FH, error) {
	fh, err := c.Symlink(ctx, dir, name, name)
	return slices.Clone(fh), err
}

func (c calls4) onName(ctx context.Context, dir client.FH, n lin.Name, name, to string) (link string, err error) {
	ops := client.NewCompound().PutFH(dir)
	switch n.Op {
	case lin.Create:
		ops.Create(name, proto.TypeLnk, strconv.FormatUint(uint64(n.New), 10), 0, 0, &client.SetAttr{})
	case lin.Remove:
		ops.Remove(name)
	case lin.Rename:
		ops.Plain(proto.OpSavefh).Rename(name, to)
	case lin.Lookup:
		ops.Lookup(name).Plain(proto.OpReadlink)
	}
	err = c.exchange(ctx, ops.Cached(n.Op != lin.Lookup), func(r *client.Results) error {
		if n.Op != lin.Lookup {
			return r.Err()
		}
		d, err := r.OK(proto.OpPutfh, proto.OpLookup, proto.OpReadlink)
		if err == nil {
			link = d.String(100)
		}
		return err
	})
	return link, err
}
