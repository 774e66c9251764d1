package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
)

const (
	localPage    = 8 << 10         // bytes in a page of a directory
	localTimeout = 5 * time.Minute // of one operation
	maxBlocked   = 4096            // operations in progress; each can hold a thread
)

// blocked counts the operations of all local sources that have not returned.
var blocked atomic.Int32

// await runs system calls that can block forever, as they do on a mount whose server is down.
// fn may outlive the call.
func await[T any](ctx context.Context, fn func() (T, error)) (value T, _ error) {
	type result struct {
		value T
		err   error
	}
	if blocked.Add(1) > maxBlocked {
		blocked.Add(-1)
		return value, fmt.Errorf("%w: too many system calls have not returned", ErrUnavailable)
	}
	done := make(chan result, 1)
	go func() {
		defer blocked.Add(-1)
		value, err := fn()
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		return r.value, localError(r.err)
	case <-ctx.Done():
		return value, ctx.Err()
	case <-time.After(localTimeout):
		return value, fmt.Errorf("%w: its file system did not respond within %v", ErrUnavailable, localTimeout)
	}
}

func localError(err error) error {
	errno, ok := errors.AsType[unix.Errno](err)
	if !ok {
		return err
	}
	switch errno {
	case unix.ENOENT, unix.ESTALE, unix.ELOOP, unix.ENOTDIR, unix.ERANGE, unix.ENODATA:
		return ErrChanged
	case unix.ENOTCONN, unix.ESHUTDOWN, unix.ETIMEDOUT, unix.EHOSTDOWN, unix.EMFILE, unix.ENFILE, unix.ENOMEM:
		return fmt.Errorf("%w: %w", ErrUnavailable, errno)
	}
	return errno
}

// A localTree is what the files of a local source share.
type localTree struct {
	Opener
	major, minor uint32 // of the root's device
	shows        Visibility
	trustModes   bool
	hidesXattrs  bool // the files may have extended attributes that the mount does not show
}

// A localFile is an open file. A symbolic link or special file is open with O_PATH.
type localFile struct {
	tree  *localTree
	file  *os.File
	entry Entry

	inherited, own traits // of its directory, and its own if it is a directory
}

func (o Opener) openLocal(ctx context.Context, dir string) (*Tree, error) {
	refusal := cluster.EPERM.Errorf("node %s may not read %q: add it or a parent to migrate.directories in that node's configuration, and restart it", o.Node, dir)
	for _, allowed := range o.Directories {
		if allowed == "" {
			continue // Abs would allow the working directory
		}
		allowed, _ = filepath.Abs(allowed) // if that fails, so does Rel
		rel, err := filepath.Rel(allowed, dir)
		if err != nil || !filepath.IsLocal(rel) {
			continue
		}
		tree, err := await(ctx, func() (*Tree, error) {
			tree, err := o.openWithin(allowed, rel)
			if pathErr, ok := errors.AsType[*os.PathError](err); ok {
				err = errors.New(pathErr.Err.Error()) // it must not become ErrChanged
			}
			return tree, err
		})
		if err == nil {
			return tree, nil
		}
		refusal = fmt.Errorf("node %s cannot open %q within the allowed directory %q: %w", o.Node, dir, allowed, err)
	}
	return nil, refusal
}

// openWithin opens the root of a tree. It follows symbolic links only as far as they stay within allowed.
func (o Opener) openWithin(allowed, rel string) (*Tree, error) {
	root, err := os.OpenRoot(allowed)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	file, err := root.OpenFile(rel, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOATIME, 0)
	if errors.Is(err, unix.EPERM) {
		file, err = root.OpenFile(rel, os.O_RDONLY|unix.O_DIRECTORY, 0)
	}
	if err != nil {
		return nil, err
	}
	f := &localFile{tree: &localTree{Opener: o}, file: file}
	var st unix.Statx_t
	var fs unix.Statfs_t
	if err := f.control(func(fd int) error {
		f.loadTraits(fd)
		return errors.Join(unix.Statx(fd, "", unix.AT_EMPTY_PATH, unix.STATX_BASIC_STATS|unix.STATX_BTIME, &st), unix.Fstatfs(fd, &fs))
	}); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	f.tree.major, f.tree.minor = st.Dev_major, st.Dev_minor
	f.entry = f.tree.entry("", &st)
	// Device numbers change when a file system is mounted again, so they identify nothing.
	identity := fmt.Sprintf("inode %d, created at %d, in a file system of type %#x", st.Ino, st.Btime.Sec, fs.Type)
	return &Tree{Root: f, Entry: f.entry, Fingerprint: Fingerprint{Root: identity, Origin: localOrigin(&st, &fs)}}, nil
}

var localTypes = map[uint16]cluster.FileType{
	unix.S_IFREG: cluster.TypeRegular, unix.S_IFDIR: cluster.TypeDirectory, unix.S_IFLNK: cluster.TypeSymlink,
	unix.S_IFBLK: cluster.TypeBlock, unix.S_IFCHR: cluster.TypeChar, unix.S_IFIFO: cluster.TypeFIFO, unix.S_IFSOCK: cluster.TypeSocket,
}

func (t *localTree) entry(name Name, st *unix.Statx_t) Entry {
	at := func(ts unix.StatxTimestamp) cluster.Time { return timeOf(ts.Sec, int64(ts.Nsec)) }
	e := Entry{
		Name: name, ID: st.Ino, Type: localTypes[st.Mode&unix.S_IFMT], Mode: uint32(st.Mode) & cluster.ModeMask, UID: st.Uid, GID: st.Gid,
		Nlink: st.Nlink, Major: st.Rdev_major, Minor: st.Rdev_minor, Size: st.Size, Used: st.Blocks * 512,
		Atime: at(st.Atime), Mtime: at(st.Mtime), Ctime: at(st.Ctime),
	}
	for _, flag := range fileFlags {
		e.Flags |= st.Attributes & flag.bit
	}
	// The files of an overlay have the devices of its layers, so only a directory's device counts.
	e.Mount = st.Attributes&(unix.STATX_ATTR_MOUNT_ROOT|unix.STATX_ATTR_AUTOMOUNT) != 0 ||
		e.Type == cluster.TypeDirectory && (st.Dev_major != t.major || st.Dev_minor != t.minor)
	return e
}

// stat returns the entry name of the directory fd, or fd itself if name is empty.
func (t *localTree) stat(fd int, name Name) (Entry, error) {
	var st unix.Statx_t
	err := uninterrupted(func() error {
		return unix.Statx(fd, string(name), unix.AT_EMPTY_PATH|unix.AT_SYMLINK_NOFOLLOW|unix.AT_NO_AUTOMOUNT, unix.STATX_BASIC_STATS, &st)
	})
	if err != nil {
		return Entry{Name: name}, err
	}
	return t.entry(name, &st), nil
}

// uninterrupted repeats a call after EINTR, which network file systems return for the runtime's signals.
func uninterrupted(call func() error) error {
	for {
		if err := call(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// control calls fn with the file's descriptor, which stays valid even if Close is called meanwhile.
func (f *localFile) control(fn func(fd int) error) error {
	conn, err := f.file.SyscallConn()
	if err != nil {
		return err
	}
	if closed := conn.Control(func(fd uintptr) { err = uninterrupted(func() error { return fn(int(fd)) }) }); closed != nil {
		return closed
	}
	return err
}

// use is control within await.
func use[T any](ctx context.Context, f *localFile, fn func(fd int) (T, error)) (T, error) {
	return await(ctx, func() (value T, err error) {
		err = f.control(func(fd int) (err error) {
			value, err = fn(fd)
			return err
		})
		return value, err
	})
}

// List does not use os.File.Readdirnames, which must not overlap a Close.
func (f *localFile) List(ctx context.Context) ([]Entry, error) {
	names, err := use(ctx, f, func(fd int) ([]string, error) {
		buf := make([]byte, localPage)
		n, err := unix.ReadDirent(fd, buf)
		if err != nil || n == 0 {
			return nil, cmp.Or(err, io.EOF)
		}
		_, _, names := unix.ParseDirent(buf[:n], -1, nil)
		return names, nil
	})
	if err != nil {
		return nil, err
	}
	page, err := use(ctx, f, func(fd int) ([]Entry, error) {
		page := make([]Entry, len(names))
		for i, name := range names {
			e, err := f.tree.stat(fd, Name(name))
			e.Err = localError(err)
			page[i] = e
		}
		return page, nil
	})
	if !errors.Is(err, ErrUnavailable) {
		return page, err
	}
	for _, name := range names { // any of them may hang
		page = append(page, Entry{Name: Name(name), Err: err})
	}
	return page, nil
}

// checkName refuses what is not the name of an entry, and could lead out of the tree.
func checkName(name Name) error {
	if name == "" || name == "." || name == ".." || strings.Contains(string(name), "/") {
		return unix.EINVAL
	}
	return nil
}

func (f *localFile) Lookup(ctx context.Context, name Name) (Entry, error) {
	if err := checkName(name); err != nil {
		return Entry{Name: name}, err
	}
	return use(ctx, f, func(fd int) (Entry, error) {
		e, err := f.tree.stat(fd, name)
		if errors.Is(err, unix.ENOENT) {
			err = ErrAbsent
		}
		return e, err
	})
}

// hasData reports whether a file is opened for reading. Opening a device or FIFO would affect it.
func hasData(t cluster.FileType) bool { return t == cluster.TypeRegular || t == cluster.TypeDirectory }

func (f *localFile) Open(ctx context.Context, e *Entry) (File, error) {
	if err := checkName(e.Name); err != nil {
		return nil, err
	}
	opened := &localFile{tree: f.tree, entry: *e, inherited: f.own}
	flags := unix.O_PATH
	if hasData(e.Type) {
		flags = unix.O_RDONLY | unix.O_NONBLOCK | unix.O_NOCTTY
	}
	flags |= unix.O_NOFOLLOW | unix.O_CLOEXEC
	return use(ctx, f, func(dir int) (File, error) {
		name := string(opened.entry.Name)
		fd, err := unix.Openat(dir, name, flags|unix.O_NOATIME, 0)
		if errors.Is(err, unix.EPERM) { // O_NOATIME is for root and the owner
			fd, err = unix.Openat(dir, name, flags, 0)
		}
		if errors.Is(err, unix.EWOULDBLOCK) { // a program such as Samba has a lease, which is now being broken
			fd, err = unix.Openat(dir, name, flags&^unix.O_NONBLOCK, 0)
		}
		if err != nil {
			return nil, err
		}
		now, err := f.tree.stat(fd, "")
		if err == nil {
			err = opened.entry.check(&now)
		}
		if err != nil {
			_ = unix.Close(fd) // nothing was written
			return nil, err
		}
		if opened.entry.Type == cluster.TypeDirectory {
			opened.loadTraits(fd)
		}
		opened.file = os.NewFile(uintptr(fd), name)
		return opened, nil
	})
}

func (f *localFile) ReadAt(ctx context.Context, p []byte, off uint64) error {
	_, err := await(ctx, func() (int, error) { return f.file.ReadAt(p, int64(off)) })
	if errors.Is(err, io.EOF) {
		return ErrChanged
	}
	return err
}

func (f *localFile) NextData(ctx context.Context, off uint64) (uint64, error) {
	return use(ctx, f, func(fd int) (uint64, error) {
		switch next, err := unix.Seek(fd, int64(off), unix.SEEK_DATA); {
		case errors.Is(err, unix.ENXIO):
			return NoData, nil
		case err != nil:
			return off, nil // reading the data shows any real fault
		default:
			return uint64(next), nil
		}
	})
}

func (f *localFile) Close(ctx context.Context) {
	_, _ = await(ctx, func() (bool, error) { return true, f.file.Close() }) // nothing was written
}
