package client

import (
	"context"
	"fmt"
	"strings"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// A ChangeInfo is a change_info4: a directory's change attribute around an operation.
type ChangeInfo struct {
	Atomic        bool
	Before, After uint64
}

// GetChangeInfo decodes a change_info4.
func GetChangeInfo(d *xdr.Decoder) ChangeInfo {
	return ChangeInfo{Atomic: d.Bool(), Before: d.Uint64(), After: d.Uint64()}
}

// run sends ops and hands the results to get.
func (c *Client) run(ctx context.Context, ops *Compound, get func(*Results) error) error {
	r, err := c.Do(ctx, ops)
	if err != nil {
		return err
	}
	return r.consume(get)
}

// parseLast sends ops and checks that all succeeded. Only the last may have a result body, which
// get decodes.
func (c *Client) parseLast(ctx context.Context, ops *Compound, get func(*xdr.Decoder) error) error {
	return c.run(ctx, ops, func(r *Results) error {
		d, err := r.OK(ops.ops...)
		if err != nil {
			return err
		}
		return get(d)
	})
}

// query is parseLast for a body whose only errors are those of the decoder.
func (c *Client) query(ctx context.Context, ops *Compound, get func(*xdr.Decoder)) error {
	return c.parseLast(ctx, ops, func(d *xdr.Decoder) error {
		get(d)
		return nil
	})
}

// exec is query without the body.
func (c *Client) exec(ctx context.Context, ops *Compound) error {
	return c.query(ctx, ops, func(*xdr.Decoder) {})
}

// Root returns the server's root.
func (c *Client) Root(ctx context.Context) (fh FH, err error) {
	err = c.query(ctx, NewCompound().Plain(proto.OpPutrootfh, proto.OpGetfh), func(d *xdr.Decoder) { fh = getFH(d) })
	return fh, err
}

// walkStep is how many names go into one compound.
const walkStep = 5

// Walk returns the handle of a path from the root, such as "main/dir/file".
// Symbolic links are not followed.
func (c *Client) Walk(ctx context.Context, path string) (FH, error) {
	fh, err := c.Root(ctx)
	names := strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
	for err == nil && len(names) > 0 {
		n := min(len(names), walkStep)
		ops := NewCompound().PutFH(fh)
		for _, name := range names[:n] {
			ops.Lookup(name)
		}
		ops.Plain(proto.OpGetfh)
		names = names[n:]
		err = c.query(ctx, ops, func(d *xdr.Decoder) { fh = getFH(d) })
	}
	if err != nil {
		return nil, err
	}
	return fh, nil
}

// Lookup returns the handle and attributes of a name.
func (c *Client) Lookup(ctx context.Context, dir FH, name string) (fh FH, a Attrs, err error) {
	ops := NewCompound().PutFH(dir).Lookup(name).Plain(proto.OpGetfh).Getattr(StatAttrs...)
	err = c.run(ctx, ops, func(r *Results) error {
		if _, err := r.OK(proto.OpPutfh, proto.OpLookup); err != nil {
			return err
		}
		return r.handleAndAttrs(&fh, &a)
	})
	return fh, a, err
}

// Getattr returns attributes, by default StatAttrs.
func (c *Client) Getattr(ctx context.Context, fh FH, attrs ...int) (a Attrs, err error) {
	if len(attrs) == 0 {
		attrs = StatAttrs
	}
	err = c.parseLast(ctx, NewCompound().PutFH(fh).Getattr(attrs...), func(d *xdr.Decoder) error {
		return getAttrs(d, &a)
	})
	return a, err
}

// Setattr sets attributes under a stateid. Use the zero Stateid if no open is needed.
func (c *Client) Setattr(ctx context.Context, fh FH, s Stateid, set *SetAttr) error {
	return c.query(ctx, NewCompound().PutFH(fh).Setattr(s, set), func(d *xdr.Decoder) { GetBitmap(d) })
}

// Access returns which of the given rights the server can check, and which it grants.
func (c *Client) Access(ctx context.Context, fh FH, rights uint32) (supported, granted uint32, err error) {
	err = c.query(ctx, NewCompound().PutFH(fh).Access(rights), func(d *xdr.Decoder) { supported, granted = d.Uint32(), d.Uint32() })
	return supported, granted, err
}

// create sends ops, which end with CREATE, and returns the new file's handle.
func (c *Client) create(ctx context.Context, ops *Compound) (fh FH, err error) {
	err = c.run(ctx, ops.Plain(proto.OpGetfh), func(r *Results) error {
		d, err := r.OK(proto.OpPutfh, proto.OpCreate)
		if err != nil {
			return err
		}
		GetChangeInfo(d)
		GetBitmap(d)
		if d, err = r.OK(proto.OpGetfh); err != nil {
			return err
		}
		fh = getFH(d)
		return nil
	})
	return fh, err
}

// Mkdir makes a directory.
func (c *Client) Mkdir(ctx context.Context, dir FH, name string, mode uint32) (FH, error) {
	return c.create(ctx, NewCompound().PutFH(dir).Create(name, proto.TypeDir, "", 0, 0, &SetAttr{Mode: &mode}))
}

// Symlink makes a symbolic link.
func (c *Client) Symlink(ctx context.Context, dir FH, name, target string) (FH, error) {
	return c.create(ctx, NewCompound().PutFH(dir).Create(name, proto.TypeLnk, target, 0, 0, &SetAttr{Mode: new(uint32(0o777))}))
}

// Mknod makes a FIFO, socket or device.
func (c *Client) Mknod(ctx context.Context, dir FH, name string, kind, mode, major, minor uint32) (FH, error) {
	return c.create(ctx, NewCompound().PutFH(dir).Create(name, kind, "", major, minor, &SetAttr{Mode: &mode}))
}

// Readlink returns a symbolic link's target.
func (c *Client) Readlink(ctx context.Context, fh FH) (target string, err error) {
	err = c.query(ctx, NewCompound().PutFH(fh).Plain(proto.OpReadlink), func(d *xdr.Decoder) { target = d.String(1 << 16) })
	return target, err
}

// Remove removes a name.
func (c *Client) Remove(ctx context.Context, dir FH, name string) (ci ChangeInfo, err error) {
	err = c.query(ctx, NewCompound().PutFH(dir).Remove(name), func(d *xdr.Decoder) { ci = GetChangeInfo(d) })
	return ci, err
}

// Rename moves from/name to to/newName.
func (c *Client) Rename(ctx context.Context, from FH, name string, to FH, newName string) (source, target ChangeInfo, err error) {
	ops := NewCompound().PutFH(from).Plain(proto.OpSavefh).PutFH(to).Rename(name, newName)
	err = c.query(ctx, ops, func(d *xdr.Decoder) { source, target = GetChangeInfo(d), GetChangeInfo(d) })
	return source, target, err
}

// Link makes dir/name a hard link to fh.
func (c *Client) Link(ctx context.Context, fh, dir FH, name string) (ci ChangeInfo, err error) {
	ops := NewCompound().PutFH(fh).Plain(proto.OpSavefh).PutFH(dir).Link(name)
	err = c.query(ctx, ops, func(d *xdr.Decoder) { ci = GetChangeInfo(d) })
	return ci, err
}

// A Dirent is an entry of a directory.
type Dirent struct {
	Cookie uint64
	Name   string
	Attrs  Attrs
}

// Readdir returns the entries after cookie that fit into one reply of at most maxCount bytes,
// the verifier for the next call, and whether the directory has ended.
func (c *Client) Readdir(ctx context.Context, dir FH, cookie, verifier uint64, maxCount int, attrs ...int) (all []Dirent, next uint64, eof bool, err error) {
	return c.AppendReaddir(ctx, nil, dir, cookie, verifier, maxCount, attrs...)
}

// AppendReaddir is like Readdir, but appends the entries to dst.
func (c *Client) AppendReaddir(ctx context.Context, dst []Dirent, dir FH, cookie, verifier uint64, maxCount int, attrs ...int) (all []Dirent, next uint64, eof bool, err error) {
	all = dst
	ops := NewCompound().PutFH(dir).Readdir(cookie, verifier, maxCount, attrs...)
	err = c.parseLast(ctx, ops, func(d *xdr.Decoder) error {
		next = d.Uint64()
		for d.Bool() {
			e := Dirent{Cookie: d.Uint64(), Name: d.String(1 << 16)}
			if err := getAttrs(d, &e.Attrs); err != nil {
				return err
			}
			all = append(all, e)
		}
		eof = d.Bool()
		return nil
	})
	return all, next, eof, err
}

// ReadAllDir returns all entries of a directory.
func (c *Client) ReadAllDir(ctx context.Context, dir FH, attrs ...int) ([]Dirent, error) {
	var all []Dirent
	var cookie, verifier uint64
	for {
		part, next, eof, err := c.Readdir(ctx, dir, cookie, verifier, 64<<10, attrs...)
		if err != nil {
			return nil, err
		}
		all = append(all, part...)
		if eof {
			return all, nil
		}
		if len(part) == 0 {
			return nil, fmt.Errorf("nfs: READDIR returned no entries and no EOF")
		}
		cookie, verifier = part[len(part)-1].Cookie, next
	}
}

// Getxattr returns an extended attribute's value.
func (c *Client) Getxattr(ctx context.Context, fh FH, name string) (value []byte, err error) {
	ops := NewCompound().PutFH(fh)
	ops.Op(proto.OpGetxattr).String(name)
	err = c.query(ctx, ops, func(d *xdr.Decoder) { value = append([]byte{}, d.Opaque(1<<20)...) })
	return value, err
}

// Setxattr sets an extended attribute; how is proto.Setxattr….
func (c *Client) Setxattr(ctx context.Context, fh FH, name string, value []byte, how uint32) error {
	ops := NewCompound().PutFH(fh).Cached(true)
	e := ops.Op(proto.OpSetxattr)
	e.Uint32(how)
	e.String(name)
	e.Opaque(value)
	return c.exec(ctx, ops)
}

// Removexattr removes an extended attribute.
func (c *Client) Removexattr(ctx context.Context, fh FH, name string) error {
	ops := NewCompound().PutFH(fh).Cached(true)
	ops.Op(proto.OpRemovexattr).String(name)
	return c.exec(ctx, ops)
}

// Listxattr returns the names of the extended attributes.
func (c *Client) Listxattr(ctx context.Context, fh FH) (names []string, err error) {
	for cookie, eof := uint64(0), false; !eof && err == nil; {
		ops := NewCompound().PutFH(fh)
		e := ops.Op(proto.OpListxattrs)
		e.Uint64(cookie)
		e.Uint32(64 << 10)
		err = c.query(ctx, ops, func(d *xdr.Decoder) {
			cookie = d.Uint64()
			for range d.Count(1<<16, 4) {
				names = append(names, d.String(1<<16))
			}
			eof = d.Bool()
		})
	}
	return names, err
}
