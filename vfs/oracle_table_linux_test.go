package vfs_test

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/memfs"
)

// The owner and group of each object in the permission table.
const tableUID, tableGID = 1000, 100

var tableUsers = map[string]vfs.Cred{
	"root":                       {},
	"owner":                      {UID: tableUID, GID: tableGID, GIDs: []uint32{200}},
	"owner outside the group":    {UID: tableUID, GID: 200},
	"group member":               {UID: 1001, GID: tableGID},
	"supplementary group member": {UID: 1002, GID: 200, GIDs: []uint32{tableGID}},
	"other":                      {UID: 1003, GID: 200},
}

// A fixture is an object named "x" in a world-writable parent, beside a file "y".
// If x is a directory, it contains a file "child" of the group member.
type fixture[T any] struct{ parent, x, y T }

type (
	vfsFixture   = fixture[vfs.File]
	localFixture = fixture[*object]
)

// A tableOp is one operation, on a vfs.FS and as system calls.
type tableOp struct {
	only  vfs.FileType // 0: any type
	vfs   func(vfs.FS, *vfs.Request, vfsFixture) error
	local func(*local, vfs.Cred, localFixture) error
}

func second[T any](_ T, err error) error        { return err }
func third[T, U any](_ T, _ U, err error) error { return err }

// closed closes the descriptor that a successful call returned.
func closed(fd int, err error) error {
	if err != nil {
		return err
	}
	return unix.Close(fd)
}

func setattrOp(only vfs.FileType, set vfs.SetAttr, opened bool) tableOp {
	return tableOp{
		only,
		func(fs vfs.FS, r *vfs.Request, f vfsFixture) error { return second(fs.Setattr(r, f.x, set, opened)) },
		func(l *local, c vfs.Cred, f localFixture) error { return l.setattr(c, f.x, &set, opened) },
	}
}

func createArgs(typ vfs.FileType, mode uint32) vfs.CreateArgs {
	args := vfs.CreateArgs{Type: typ, How: vfs.Guarded, Attr: vfs.SetAttr{Mask: cluster.SetMode, Mode: mode}}
	if typ == cluster.TypeSymlink {
		args.Target = "target"
	}
	return args
}

func createOp(typ vfs.FileType, mode uint32) tableOp {
	args := createArgs(typ, mode)
	return tableOp{
		cluster.TypeDirectory,
		func(fs vfs.FS, r *vfs.Request, f vfsFixture) error { return second(fs.Create(r, f.x, "new", args)) },
		func(l *local, c vfs.Cred, f localFixture) error { return closed(l.create(c, f.x, "new", &args)) },
	}
}

func accessOp(only vfs.FileType, right, mode uint32) tableOp {
	return tableOp{
		only,
		func(fs vfs.FS, r *vfs.Request, f vfsFixture) error {
			if got, err := fs.Access(r, f.x, right); err != nil || got != 0 {
				return err
			}
			return cluster.EACCES
		},
		func(l *local, c vfs.Cred, f localFixture) error {
			return l.as(c, func() error { return unix.Faccessat2(f.parent.fd, "x", mode, unix.AT_EACCESS) })
		},
	}
}

func writeOp() tableOp {
	return tableOp{
		cluster.TypeRegular,
		func(fs vfs.FS, r *vfs.Request, f vfsFixture) error { return second(fs.Write(r, f.x, 0, []byte{1})) },
		func(l *local, c vfs.Cred, f localFixture) error { return l.write(c, f.x, 0, []byte{1}) },
	}
}

func allocateOp(n uint64) tableOp {
	return tableOp{
		cluster.TypeRegular,
		func(fs vfs.FS, r *vfs.Request, f vfsFixture) error { return fs.Allocate(r, f.x, 0, n) },
		func(l *local, c vfs.Cred, f localFixture) error { return l.allocate(c, f.x, 0, n) },
	}
}

// renameOp renames between x and its parent: "x" and "y" are in the parent, "child" and "new" in x.
func renameOp(from, to string) tableOp {
	in := map[string]int{"child": 1, "new": 1}
	return tableOp{
		cluster.TypeDirectory,
		func(fs vfs.FS, r *vfs.Request, f vfsFixture) error {
			dirs := []vfs.File{f.parent, f.x}
			return third(fs.Rename(r, dirs[in[from]], from, dirs[in[to]], to))
		},
		func(l *local, c vfs.Cred, f localFixture) error {
			dirs := []*object{f.parent, f.x}
			return l.rename(c, dirs[in[from]], from, dirs[in[to]], to)
		},
	}
}

var truncatingOpen = vfs.CreateArgs{Type: cluster.TypeRegular, Attr: vfs.SetAttr{Mask: cluster.SetSize}}

var tableOps = map[string]tableOp{
	"chmod":                  setattrOp(0, vfs.SetAttr{Mask: cluster.SetMode, Mode: 0o7755}, false),
	"chown":                  setattrOp(0, vfs.SetAttr{Mask: cluster.SetUID, UID: 1001}, false),
	"chown to the owner":     setattrOp(0, vfs.SetAttr{Mask: cluster.SetUID, UID: tableUID}, false),
	"chgrp":                  setattrOp(0, vfs.SetAttr{Mask: cluster.SetGID, GID: 200}, false),
	"chgrp to the group":     setattrOp(0, vfs.SetAttr{Mask: cluster.SetGID, GID: tableGID}, false),
	"chgrp to another group": setattrOp(0, vfs.SetAttr{Mask: cluster.SetGID, GID: 300}, false),
	"utimes":                 setattrOp(0, vfs.SetAttr{Mask: cluster.SetMtime, Mtime: 5}, false),
	"touch":                  setattrOp(0, vfs.SetAttr{Mask: cluster.SetMtimeNow}, false),
	"truncate":               setattrOp(0, vfs.SetAttr{Mask: cluster.SetSize, Size: 1}, false),
	"ftruncate":              setattrOp(cluster.TypeRegular, vfs.SetAttr{Mask: cluster.SetSize | cluster.SetMtimeNow, Size: 1}, true),
	"access to read":         accessOp(0, vfs.AccessRead, unix.R_OK),
	"access to write":        accessOp(cluster.TypeRegular, vfs.AccessModify, unix.W_OK),
	"access to execute":      accessOp(0, vfs.AccessExecute|vfs.AccessLookup, unix.X_OK),
	"write":                  writeOp(),
	"allocate within":        allocateOp(1),
	"allocate beyond":        allocateOp(100),
	"create":                 createOp(cluster.TypeRegular, 0o6755),
	"mkdir":                  createOp(cluster.TypeDirectory, 0o755),
	"mkfifo":                 createOp(cluster.TypeFIFO, 0o2644),
	"symlink":                createOp(cluster.TypeSymlink, 0o777),
	"rename within":          renameOp("child", "new"),
	"rename out":             renameOp("child", "y"),
	"rename in":              renameOp("y", "new"),
	"rename over":            renameOp("y", "child"),
	"open and truncate": {
		cluster.TypeRegular,
		func(fs vfs.FS, r *vfs.Request, f vfsFixture) error {
			return second(fs.Create(r, f.parent, "x", truncatingOpen))
		},
		func(l *local, c vfs.Cred, f localFixture) error {
			return closed(l.create(c, f.parent, "x", &truncatingOpen))
		},
	},
	"punch": {
		cluster.TypeRegular,
		func(fs vfs.FS, r *vfs.Request, f vfsFixture) error { return fs.Deallocate(r, f.x, 0, 1) },
		func(l *local, c vfs.Cred, f localFixture) error { return l.punch(c, f.x, 0, 1) },
	},
	"clone": { // ext4 has no reflinks; copy_file_range(2) is its equivalent
		cluster.TypeRegular,
		func(fs vfs.FS, r *vfs.Request, f vfsFixture) error { return fs.Clone(r, f.x, 0, f.x, 20, 1) },
		func(l *local, c vfs.Cred, f localFixture) error {
			from, to := int64(0), int64(20)
			return l.modify(c, f.x, func(fd int) error { return second(unix.CopyFileRange(fd, &from, fd, &to, 1, 0)) })
		},
	},
	"lookup": {
		0,
		func(fs vfs.FS, r *vfs.Request, f vfsFixture) error { return third(fs.Lookup(r, f.x, "child")) },
		func(l *local, c vfs.Cred, f localFixture) error { return closed(l.lookup(c, f.x, "child")) },
	},
	"lookup parent": {
		cluster.TypeDirectory,
		func(fs vfs.FS, r *vfs.Request, f vfsFixture) error { return third(fs.LookupParent(r, f.x)) },
		func(l *local, c vfs.Cred, f localFixture) error { return closed(l.lookup(c, f.x, "..")) },
	},
	"readdir": {
		cluster.TypeDirectory,
		func(fs vfs.FS, r *vfs.Request, f vfsFixture) error {
			return second(fs.ReadDir(r, f.x, 0, false, func(*vfs.Dirent) bool { return true }))
		},
		func(l *local, c vfs.Cred, f localFixture) error { return second(l.list(c, f.x)) },
	},
	"link": {
		cluster.TypeDirectory,
		func(fs vfs.FS, r *vfs.Request, f vfsFixture) error { return third(fs.Link(r, f.y, f.x, "new")) },
		func(l *local, c vfs.Cred, f localFixture) error {
			return l.as(c, func() error { return unix.Linkat(f.parent.fd, "y", f.x.fd, "new", 0) })
		},
	},
	"remove": {
		cluster.TypeDirectory,
		func(fs vfs.FS, r *vfs.Request, f vfsFixture) error { return second(fs.Remove(r, f.x, "child")) },
		func(l *local, c vfs.Cred, f localFixture) error { return l.unlink(c, f.x, "child") },
	},
	"setxattr": {
		0,
		func(fs vfs.FS, r *vfs.Request, f vfsFixture) error {
			return second(fs.Setxattr(r, f.x, "a", nil, vfs.Unchecked))
		},
		func(l *local, c vfs.Cred, f localFixture) error { return l.setxattr(c, f.x, "a", nil, vfs.Unchecked) },
	},
	"removexattr": {
		0,
		func(fs vfs.FS, r *vfs.Request, f vfsFixture) error { return second(fs.Removexattr(r, f.x, "a")) },
		func(l *local, c vfs.Cred, f localFixture) error { return l.removexattr(c, f.x, "a") },
	},
	"getxattr": {
		0,
		func(fs vfs.FS, r *vfs.Request, f vfsFixture) error { return second(fs.Getxattr(r, f.x, "a")) },
		func(l *local, c vfs.Cred, f localFixture) error {
			return l.as(c, func() error { return second(unix.Getxattr(proc(f.x.fd), "user.a", nil)) })
		},
	},
	"listxattr": {
		0,
		func(fs vfs.FS, r *vfs.Request, f vfsFixture) error { return second(fs.Listxattr(r, f.x)) },
		func(l *local, c vfs.Cred, f localFixture) error {
			return l.as(c, func() error {
				// Unlike ext4, Hawser shows the names only to users who may read the values.
				if _, err := unix.Getxattr(proc(f.x.fd), "user.a", nil); errors.Is(err, unix.EACCES) {
					return err
				}
				return second(unix.Listxattr(proc(f.x.fd), nil))
			})
		},
	},
}

// A tableCell is one operation by one user on one kind of object.
type tableCell struct {
	name string
	op   tableOp
	user vfs.Cred
	typ  vfs.FileType
	mode uint32
}

// TestPermissionTable runs every operation as every kind of user, and compares the
// error and the resulting attributes with those on the host's file system.
func TestPermissionTable(t *testing.T) {
	if os.Getuid() != 0 {
		testtier.Missing(t, "root, to act as other users")
	}
	runtime.LockOSThread() // credentials are per thread
	defer runtime.UnlockOSThread()
	l := newLocal(t)
	defer l.remove()
	systems := map[string]vfs.FS{"strict": newEnv(t, strict, nil)}
	if testtier.Full() {
		systems["relaxed"], systems["memfs"] = newEnv(t, relaxed, nil), memfs.New(memfs.Options{})
	}
	modes := map[vfs.FileType][]uint32{
		cluster.TypeRegular:   {0o6746, 0o6470},
		cluster.TypeDirectory: {0o3773, 0o754},
		cluster.TypeFIFO:      {0o6640},
	}
	for typ, modes := range modes {
		if testtier.Full() {
			modes = append(modes, 0, 0o077, 0o707, 0o111, 0o222, 0o444, 0o2666, 0o7777)
		}
		for _, mode := range modes {
			for opName, op := range tableOps {
				if cmp.Or(op.only, typ) != typ {
					continue
				}
				for userName, user := range tableUsers {
					c := tableCell{fmt.Sprintf("%s by %s, type %d, mode %04o", opName, userName, typ, mode), op, user, typ, mode}
					want := c.runLocal(t, l)
					for name, fs := range systems {
						if got := c.run(t, fs); got != want {
							t.Errorf("%s, %s: got %s, want %s", c.name, name, got, want)
						}
					}
				}
			}
		}
	}
}

// buildFixture makes a cell's objects with a function that creates one.
func buildFixture[T any](c *tableCell, root T, create func(dir T, name string, typ vfs.FileType, mode, uid uint32) T) (f fixture[T]) {
	f.parent = create(root, c.name, cluster.TypeDirectory, 0o777, 0)
	f.x = create(f.parent, "x", c.typ, c.mode, tableUID)
	if c.op.only == cluster.TypeDirectory {
		f.y = create(f.parent, "y", cluster.TypeRegular, 0o666, 0)
		create(f.x, "child", cluster.TypeRegular, 0o644, 1001)
	}
	return f
}

const fixtureSize = 10 // bytes in each regular file

func describe(a vfs.Attr) string {
	if a.Type == cluster.TypeDirectory {
		a.Size = 0
	}
	return fmt.Sprintf(" [%04o %d:%d size %d]", a.Mode, a.UID, a.GID, a.Size)
}

// run returns the operation's error and the attributes of x, x/child and x/new.
func (c *tableCell) run(t *testing.T, fs vfs.FS) string {
	root, _, err := fs.Lookup(req(), vfs.Root, "main")
	if err != nil {
		t.Fatal(err)
	}
	f := buildFixture(c, root, func(dir vfs.File, name string, typ vfs.FileType, mode, uid uint32) vfs.File {
		made, err := fs.Create(req(), dir, name, vfs.CreateArgs{Type: typ, Attr: vfs.SetAttr{
			Mask: cluster.SetMode | cluster.SetUID | cluster.SetGID | cluster.SetSize,
			Mode: mode, UID: uid, GID: tableGID, Size: fixtureSize,
		}})
		if err != nil {
			t.Fatal(err)
		}
		return made.File
	})
	out := errnoOf(c.op.vfs(fs, vfs.NewRequest(t.Context(), c.user), f)).Error()
	a, err := fs.Getattr(req(), f.x)
	if err != nil {
		t.Fatal(err)
	}
	out += describe(a)
	for _, name := range []string{"child", "new"} {
		if _, a, err := fs.Lookup(req(), f.x, name); err == nil {
			out += " " + name + describe(a)
		}
	}
	return out
}

// runLocal is run on the host's file system.
func (c *tableCell) runLocal(t *testing.T, l *local) string {
	var fds []int
	defer func() {
		for _, fd := range fds {
			l.close(fd)
		}
	}()
	root := &object{fd: l.root, typ: cluster.TypeDirectory}
	f := buildFixture(c, root, func(dir *object, name string, typ vfs.FileType, mode, uid uint32) *object {
		args := createArgs(typ, 0)
		fd, err := l.create(vfs.Cred{}, dir, name, &args)
		if err == nil && typ == cluster.TypeRegular {
			err = unix.Truncate(proc(fd), fixtureSize)
		}
		if err := errors.Join(err, unix.Chown(proc(fd), int(uid), tableGID), unix.Chmod(proc(fd), mode)); err != nil {
			t.Fatal(err)
		}
		fds = append(fds, fd)
		return &object{fd: fd, typ: typ}
	})
	out := errnoOf(c.op.local(l, c.user, f)).Error()
	a, _ := l.attr(t, f.x)
	out += describe(a)
	for _, name := range []string{"child", "new"} {
		if fd, err := find(f.x.fd, name); err == nil {
			fds = append(fds, fd)
			a, _ := l.attr(t, &object{fd: fd})
			out += " " + name + describe(a)
		}
	}
	return out
}
