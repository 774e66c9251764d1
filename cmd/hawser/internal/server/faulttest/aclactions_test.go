package faulttest

import (
	"errors"
	"os"
	"path"
	"path/filepath"
	"slices"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cmd/hawser/internal/xattr"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// This file has the actions with POSIX ACLs. checkEntry compares them wherever a file or a copy of it is read.

// The numbers of NFSACL.
const (
	aclProgram                  = 100227
	procGetACL, procSetACL      = 1, 2
	accessACLBit, defaultACLBit = 1, 4
)

// aclCalls makes the XIDs of NFSACL calls, which share the connections of NFSv4 clients.
var aclCalls atomic.Uint32

// callACL calls a procedure of NFSACL until its answer is not NFS3ERR_JUKEBOX. results gets what follows the attributes.
func (w *world) callACL(nfs *client.Client, proc uint32, fh client.FH, args func(*xdr.Encoder), results func(*xdr.Decoder)) (err error) {
	r := oncrpc.Request{Program: aclProgram, Version: 3, Procedure: proc, Encode: func(e *xdr.Encoder) {
		e.Opaque(fh)
		args(e)
	}}
	w.retry("an NFSACL call", func() error {
		xid := 1<<31 + aclCalls.Add(1)
		err = calls3{nfs, &xid}.call(w.ctx(), r, func(d *xdr.Decoder) error {
			if status := proto.Status(d.Uint32()); status != proto.OK {
				return status
			}
			skipOptional(d, fattrSize)
			results(d)
			return nil
		})
		if errors.Is(err, proto.ErrDelay) {
			return err
		}
		return nil
	})
	return err
}

// setACL sets one of the two ACLs of a file.
func (w *world) setACL(name string, bit uint32, list []acl.POSIXEntry) error {
	nfs := w.nfs()
	return w.callACL(nfs, procSetACL, w.handle(nfs, inMain(name)), func(e *xdr.Encoder) {
		e.Uint32(bit)
		for range 2 { // the server ignores the list whose bit is clear
			e.Uint32(uint32(len(list)))
			e.Uint32(uint32(len(list)))
			for _, entry := range list {
				e.Uint32(uint32(entry.Tag))
				e.Uint32(entry.ID)
				e.Uint32(entry.Bits)
			}
		}
	}, func(*xdr.Decoder) {})
}

// checkACL compares a file's access ACL with the model's, if the model knows it.
func (w *world) checkACL(nfs *client.Client, name string, fh client.FH, f *file) {
	w.t.Helper()
	if f.acl == nil {
		return
	}
	var got acl.POSIX
	err := w.callACL(nfs, procGetACL, fh, func(e *xdr.Encoder) { e.Uint32(accessACLBit) }, func(d *xdr.Decoder) {
		d.Skip(2 * 4) // the mask and the first count
		for range d.Uint32() {
			got.Access = append(got.Access, acl.POSIXEntry{Tag: acl.POSIXTag(d.Uint32()), ID: d.Uint32(), Bits: d.Uint32()})
		}
	})
	got, _ = got.Canonical() // a malformed list becomes empty
	if err != nil || !slices.Equal(got.Access, f.acl) {
		w.fail("%s has the ACL %v, want %v (error: %v)", name, got.Access, f.acl, err)
	}
}

// someACL returns a list that no file has yet. Its mask limits the named user, which no NFSv4 ACL could
// express. Everybody else can read the file, as the rules' copies require.
func (w *world) someACL() []acl.POSIXEntry {
	w.serial++
	return []acl.POSIXEntry{
		{Tag: acl.POSIXOwner, Bits: 6},
		{Tag: acl.POSIXUser, ID: 5000 + uint32(w.serial), Bits: 1 | w.rng.Uint32N(8)},
		{Tag: acl.POSIXOwningGroup, Bits: 4},
		{Tag: acl.POSIXMask, Bits: 4},
		{Tag: acl.POSIXOthers, Bits: 4},
	}
}

// shareFile gives a file a new ACL. Before the upgrade, and over an NFSv4 ACL with a denial, that must be refused.
func shareFile(w *world) bool {
	name, f := w.someFile()
	if f == nil {
		return false
	}
	list := w.someACL()
	w.note("give %s the ACL %v", name, list)
	err := w.setACL(name, accessACLBit, list)
	if f.hasNFS4ACL {
		if !errors.Is(err, proto.ErrNotsupp) {
			w.fail("an ACL that cannot be stored has the result %v", err)
		}
		return false
	}
	if w.succeeded(err, w.live.holds(f, isSealed)) {
		f.acl = list
	}
	return true
}

// shareNewEntry creates an entry with a default ACL, and files in it that inherit over NFSv4.
func shareNewEntry(w *world) bool {
	name, list := w.newEntryName(w.someArea()), w.someACL()
	w.note("create %s with the default ACL %v", name, list)
	w.mkdir(name)
	w.must(w.setACL(name, defaultACLBit, list))
	w.live[name] = &entry{files: map[string]*file{}}
	for range 2 {
		base := w.newName("f")
		w.createFile(path.Join(name, base))
		w.live[name].files[base].acl = list
	}
	return true
}

// migrateSharedEntry migrates files with ACLs.
func migrateSharedEntry(w *world) bool {
	o := &origin{dir: filepath.Join(w.dir, migrationSources, w.newName("s")), files: map[string]*file{}}
	w.must(os.MkdirAll(o.dir, 0o755))
	for range 3 {
		base, list := w.newName("f"), w.someACL()
		w.putOrigin(o, base, w.someData())
		w.must(unix.Setxattr(filepath.Join(o.dir, base), xattr.POSIXAccess, acl.XattrOfPOSIX(list), 0))
		o.files[base].acl = list
	}
	name := w.newEntryName(w.someArea())
	w.live[name] = &entry{origin: o}
	w.beginMigration(name)
	return true
}
