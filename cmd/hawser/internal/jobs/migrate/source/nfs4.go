package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

var (
	listedAttrs = slices.Concat(client.StatAttrs, []int{proto.AttrRdattrError, proto.AttrFilehandle})
	// requiredAttrs are those without which a copy would have the wrong owner, mode or contents.
	requiredAttrs = []int{proto.AttrType, proto.AttrSize, proto.AttrFileid, proto.AttrMode, proto.AttrOwner, proto.AttrOwnerGroup, proto.AttrTimeModify}
)

// nfs4 reads with the anonymous stateid (RFC 8881 §8.2.3), so it opens nothing on the server.
type nfs4 struct {
	Opener
	addr, version string

	client       *client.Client
	fsid         [2]uint64
	maxRead      int
	acls, xattrs bool
	labels       bool
	noOpenattr   atomic.Bool  // the server has refused OPENATTR as unsupported
	created      cluster.Time // of the root, or 0
	volatile     bool         // its handles can expire
}

func (p *nfs4) root(ctx context.Context, export string) (_ Entry, showsACLs bool, err error) {
	options := client.Options{Conns: nfsConns, V40: p.version == "4.0", Stays: true}
	if p.version == "4.1" {
		options.Minor = 1
	}
	if p.client, err = client.Dial(ctx, p.addr, options); err != nil {
		return Entry{}, false, err
	}
	handle, err := p.client.Walk(ctx, export)
	if err != nil {
		return Entry{}, false, explainReferral(err)
	}
	wanted := slices.Concat(client.StatAttrs, []int{proto.AttrSupportedAttrs, proto.AttrAclsupport, proto.AttrMaxread})
	wanted = append(wanted, proto.AttrFHExpireType, proto.AttrTimeCreate)
	if p.version == "4.2" {
		wanted = append(wanted, proto.AttrXattrSupport)
	}
	a, err := p.client.Getattr(ctx, handle, wanted...)
	p.fsid, p.maxRead, p.xattrs = [2]uint64{a.FSIDMajor, a.FSIDMinor}, readLimit(a.MaxRead), a.XattrSupport
	p.acls = slices.Contains(a.Supported, proto.AttrACL) && a.ACLSupport != 0
	p.labels = slices.Contains(a.Supported, proto.AttrSecLabel)
	p.noteOrigin(&a)
	a.Handle = handle
	return p.entry(ctx, "", &a), p.acls, explainReferral(err)
}

// explainReferral describes NFS4ERR_MOVED for the root of a source.
func explainReferral(err error) error {
	if errors.Is(err, proto.ErrMoved) {
		return errors.New("the server refers clients to another one for this path: use that server's address and path")
	}
	return err
}

func (p *nfs4) entry(ctx context.Context, name Name, a *client.Attrs) Entry {
	at := func(t time.Time) cluster.Time { return timeOf(t.Unix(), int64(t.Nanosecond())) }
	e := Entry{
		Name: name, ID: a.Fileid, Handle: a.Handle, Type: nfsTypes[a.Type], Mode: a.Mode & cluster.ModeMask, Nlink: a.Numlinks,
		Major: a.RawMajor, Minor: a.RawMinor, Size: a.Size, Used: a.SpaceUsed, Atime: at(a.Atime), Mtime: at(a.Mtime), Ctime: at(a.Ctime),
		Mount: a.RdattrError == proto.ErrMoved || a.Has(proto.AttrFsid) && p.fsid != [2]uint64{a.FSIDMajor, a.FSIDMinor},
	}
	resolve := p.resolver(ctx)
	uid, knownUser := resolve(a.Owner, false)
	gid, knownGroup := resolve(a.OwnerGroup, true)
	switch e.UID, e.GID = uid, gid; {
	case slices.ContainsFunc(requiredAttrs, func(attr int) bool { return !a.Has(attr) }):
		e.Err = errors.New("the server did not return its attributes")
	case !knownUser || !knownGroup:
		e.Err = fmt.Errorf("its owner %q or group %q is unknown: set nfs.domain and add them to the nodes' user database, or use --nfs-version 3", a.Owner, a.OwnerGroup)
	}
	return e
}

func (p *nfs4) readDir(ctx context.Context, dir *Entry, at *position) ([]Entry, error) {
	list, verifier, eof, err := p.client.Readdir(ctx, dir.Handle, at.cookie, at.verifier, nfsPage, listedAttrs...)
	if err != nil {
		return nil, err
	}
	page := make([]Entry, len(list))
	for i := range list {
		page[i], at.cookie = p.entry(ctx, Name(list[i].Name), &list[i].Attrs), list[i].Cookie
	}
	at.verifier, at.eof = verifier, eof
	return page, nil
}

func (p *nfs4) lookup(ctx context.Context, dir *Entry, name Name) (Entry, error) {
	handle, a, err := p.client.Lookup(ctx, dir.Handle, string(name))
	if errors.Is(err, proto.ErrMoved) {
		return Entry{Name: name, Mount: true}, nil
	}
	a.Handle = handle
	return p.entry(ctx, name, &a), err
}

func (p *nfs4) details(ctx context.Context, e *Entry) (d Details, err error) {
	if d = newDetails(e); e.Type == cluster.TypeSymlink {
		d.Target, err = p.client.Readlink(ctx, e.Handle)
		return d, err
	}
	if e.Name == "" && p.labels {
		d.lose("the server has security labels, such as those of SELinux, which are kept neither here nor below")
	}
	if err = p.readPermissions(ctx, e, &d); err == nil && p.xattrs && hasData(e.Type) {
		err = p.readXattrs(ctx, e, &d)
	}
	return d, err
}

// readPermissions reads the ACL, if the server has any, and confirms the listed attributes. The same
// request shows whether the file may have named attributes (RFC 8881 §5.8.1.8).
func (p *nfs4) readPermissions(ctx context.Context, e *Entry, d *Details) error {
	wanted := slices.Concat(requiredAttrs, []int{proto.AttrNamedAttr})
	if p.acls {
		wanted = append(wanted, proto.AttrACL)
	}
	a, err := p.client.Getattr(ctx, e.Handle, wanted...)
	if err != nil {
		return err
	}
	if a.Has(proto.AttrACL) {
		d.noteACL(acl.FromXDR(&d.Attr, a.ACL, p.resolver(ctx)))
	} else if p.acls {
		d.restrict("the server did not return the ACL")
	}
	if a.NamedAttr {
		if err := p.noteNamedAttrs(ctx, e, d); err != nil {
			return err
		}
	}
	now := p.entry(ctx, e.Name, &a)
	return d.confirm(e, &now)
}

// noteNamedAttrs reports a file's named attributes. It lists them (RFC 8881 §18.17), because
// nfs-ganesha sets named_attr for every file.
func (p *nfs4) noteNamedAttrs(ctx context.Context, e *Entry, d *Details) error {
	if p.noOpenattr.Load() {
		return nil
	}
	ops := client.NewCompound().PutFH(e.Handle)
	ops.Op(proto.OpOpenattr).Bool(false) // createdir
	results, err := p.client.Do(ctx, ops.Readdir(0, 0, nfsPage))
	empty := false
	if err == nil {
		empty, err = isEmptyAttrDir(results)
		results.Release()
	}
	_, refused := errors.AsType[proto.Status](err)
	switch {
	case errors.Is(err, proto.ErrNotsupp):
		if hasData(e.Type) { // other types may be the only ones without named attributes
			p.noOpenattr.Store(true)
		}
	case errors.Is(err, proto.ErrNoent), empty:
	case err != nil && !refused:
		return err
	default:
		d.lose("its NFSv4 named attributes cannot be kept")
	}
	return nil
}

// isEmptyAttrDir decodes the results of PUTFH, OPENATTR and READDIR.
func isEmptyAttrDir(results *client.Results) (bool, error) {
	d, err := results.OK(proto.OpPutfh, proto.OpOpenattr, proto.OpReaddir)
	if err != nil {
		return false, err
	}
	d.Uint64() // the verifier
	hasEntry := d.Bool()
	return !hasEntry && d.Err() == nil, d.Err()
}

func (p *nfs4) readXattrs(ctx context.Context, e *Entry, d *Details) error {
	names, err := p.client.Listxattr(ctx, e.Handle)
	for i := 0; err == nil && i < len(names); i++ {
		var value []byte
		value, err = p.client.Getxattr(ctx, e.Handle, names[i])
		d.addXattr(names[i], value)
	}
	return err
}

// query sends PUTFH and op, and passes the result of op to get.
func (p *nfs4) query(ctx context.Context, ops *client.Compound, op proto.Op, get func(*xdr.Decoder)) error {
	results, err := p.client.Do(ctx, ops)
	if err != nil {
		return err
	}
	defer results.Release()
	d, err := results.OK(proto.OpPutfh, op)
	if err != nil {
		return err
	}
	get(d)
	return d.Err()
}

func (p *nfs4) read(ctx context.Context, e *Entry, dst []byte, off uint64) (n int, _ error) {
	size := min(len(dst), p.maxRead)
	err := p.query(ctx, client.NewCompound().PutFH(e.Handle).Read(client.Stateid{}, off, size), proto.OpRead, func(d *xdr.Decoder) {
		d.Bool() // eof
		n = copy(dst, d.Opaque(size))
	})
	return n, err
}

func (p *nfs4) nextData(ctx context.Context, e *Entry, off uint64) (uint64, error) {
	if p.version != "4.2" {
		return off, nil
	}
	ops := client.NewCompound().PutFH(e.Handle)
	args := ops.Op(proto.OpSeek)
	client.PutStateid(args, client.Stateid{})
	args.Uint64(off)
	args.Uint32(proto.ContentData)
	next := off
	err := p.query(ctx, ops, proto.OpSeek, func(d *xdr.Decoder) {
		d.Bool() // sr_eof, which some servers set for the last data
		next = d.Uint64()
	})
	switch _, refused := errors.AsType[proto.Status](err); {
	case errors.Is(err, proto.ErrNxio):
		return NoData, nil
	case refused:
		return off, nil // SEEK is optional
	}
	return next, err
}

func (p *nfs4) showsXattrs() bool { return p.xattrs }

func (p *nfs4) close(ctx context.Context) {
	if p.client != nil {
		_ = p.client.Close(ctx) // the server forgets the client when its lease expires
	}
}
