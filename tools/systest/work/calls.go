package main

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// serveCalls makes the system calls that its connections ask for, one for each line. A line has the call's
// name, a slot, and up to two arguments. A reply has the result or the error's name, and after a tab
// what may differ between servers.
func serveCalls(addr string) error {
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	for {
		conn, err := listener.Accept()
		if err != nil {
			return err
		}
		go func() {
			defer conn.Close()
			c, dirs := caller{}, openDirs{}
			defer dirs.close()
			for lines := bufio.NewScanner(conn); lines.Scan(); {
				f := append(strings.Fields(lines.Text()), "", "")
				result, err := c.call(f[0], f[1], dirs.shorten(f[2]), dirs.shorten(f[3]))
				if errno, ok := errors.AsType[unix.Errno](err); ok {
					result = unix.ErrnoName(errno)
				} else if err != nil {
					result = err.Error()
				}
				fmt.Fprintln(conn, result)
			}
		}()
	}
}

// openDirs has the descriptors of directories by path.
type openDirs map[string]int

// shorten returns a path that leads through its open directory, which spares the lookups above. It leaves other arguments as they are.
func (dirs openDirs) shorten(arg string) string {
	if !filepath.IsAbs(arg) {
		return arg
	}
	dir, name := filepath.Split(arg)
	if dirs[dir] == 0 {
		fd, err := unix.Open(dir, unix.O_PATH, 0)
		if err != nil {
			return arg
		}
		dirs[dir] = fd
	}
	return fmt.Sprintf("/proc/self/fd/%d/%s", dirs[dir], name)
}

func (dirs openDirs) close() {
	for _, fd := range dirs {
		_ = unix.Close(fd) // nothing was written
	}
}

// A usedFile is a file that a caller keeps in use.
type usedFile struct {
	fd, socket int // socket is 0 unless it is bound to the file
	ino        uint64
}

func (f usedFile) procPath() string { return fmt.Sprint("/proc/self/fd/", f.fd) }

// hiddenPath returns the path to which this machine has renamed the file on its removal, if it has.
func (f usedFile) hiddenPath() string {
	if path, _ := os.Readlink(f.procPath()); isHidden(path) {
		return strings.TrimSuffix(path, " (deleted)")
	}
	return ""
}

func isHidden(path string) bool { return strings.HasPrefix(filepath.Base(path), ".nfs") }

// A caller has the files of one connection, by slot.
type caller map[string]usedFile

var (
	openFlags = map[string]int{"read": unix.O_RDONLY, "write": unix.O_RDWR, "create": unix.O_RDWR | unix.O_CREAT}
	lockModes = map[string]int{"shared": unix.LOCK_SH, "exclusive": unix.LOCK_EX, "none": unix.LOCK_UN}
)

func (c caller) call(name, slot, a, b string) (string, error) {
	var st unix.Stat_t
	switch f := c[slot]; name {
	case "mkdir":
		return "ok", unix.Mkdir(a, 0o755)
	case "rmdir":
		return "ok", unix.Rmdir(a)
	case "mkfifo":
		return "ok", unix.Mkfifo(a, 0o644)
	case "symlink":
		return "ok", unix.Symlink("target", a)
	case "link":
		return "ok", unix.Link(a, b)
	case "rename":
		return "ok", unix.Rename(a, b)
	case "unlink":
		return "ok", unix.Unlink(a)
	case "stat":
		err := unix.Lstat(a, &st)
		return describeStat(&st), err
	case "list":
		names, err := listAfresh(a)
		return strings.Join(names, " "), err
	case "open":
		return c.open(slot, a, openFlags[b]|unix.O_NONBLOCK, 0)
	case "pin":
		return c.open(slot, a, unix.O_PATH, 0)
	case "bind":
		return c.bind(slot, a)
	case "close":
		return c.close(slot)
	case "fstat":
		err := unix.Fstat(f.fd, &st)
		return describeStat(&st), err
	case "read":
		buf := make([]byte, 256)
		n, err := unix.Pread(f.fd, buf, 0)
		return fmt.Sprintf("%q", buf[:max(n, 0)]), err
	case "write":
		_, err := unix.Pwrite(f.fd, []byte(b), int64(number(a)))
		return "ok", err
	case "truncate":
		return "ok", unix.Ftruncate(f.fd, int64(number(a)))
	case "chmod":
		return "ok", unix.Fchmod(f.fd, uint32(number(a)))
	case "lock":
		return "ok", unix.Flock(f.fd, lockModes[a]|unix.LOCK_NB)
	case "flink":
		return "ok", unix.Linkat(unix.AT_FDCWD, f.procPath(), unix.AT_FDCWD, a, unix.AT_SYMLINK_FOLLOW)
	case "reopen":
		fd, err := unix.Open(f.procPath(), unix.O_RDWR|unix.O_NONBLOCK, 0)
		if err != nil {
			return "", err
		}
		return "ok", unix.Close(fd)
	case "links":
		return c.links(f.ino, a)
	}
	return "", fmt.Errorf("unknown call %q", name)
}

func describeStat(st *unix.Stat_t) string {
	return fmt.Sprintf("type=%o mode=%o size=%d links=%d\t%d", st.Mode>>12, st.Mode&0o7777, st.Size, st.Nlink, st.Ino)
}

// open uses direct I/O for a regular file, so that each read and write reaches the server.
func (c caller) open(slot, path string, flags, socket int) (string, error) {
	fd, err := unix.Open(path, flags|unix.O_NOFOLLOW, 0o644)
	if err != nil {
		return "", err
	}
	var st unix.Stat_t
	err = unix.Fstat(fd, &st)
	c[slot] = usedFile{fd: fd, socket: socket, ino: st.Ino}
	if err == nil && st.Mode&unix.S_IFMT == unix.S_IFREG {
		_, err = unix.FcntlInt(uintptr(fd), unix.F_SETFL, unix.O_DIRECT)
	}
	return describeStat(&st), err
}

func (c caller) bind(slot, path string) (string, error) {
	socket, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		return "", err
	}
	if err := unix.Bind(socket, &unix.SockaddrUnix{Name: path}); err != nil {
		return "", errors.Join(err, unix.Close(socket))
	}
	return c.open(slot, path, unix.O_PATH, socket)
}

// close reports a hidden name. Linux removes that in the background, and a lookup waits for it unless the directory is gone.
func (c caller) close(slot string) (string, error) {
	f := c[slot]
	delete(c, slot)
	hidden := f.hiddenPath()
	err := unix.Close(f.fd)
	if f.socket != 0 {
		err = errors.Join(err, unix.Close(f.socket))
	}
	if hidden != "" {
		_, _ = os.Lstat(hidden)
	}
	return "ok\t" + hidden, err
}

// listAfresh bypasses the client's cache, which misses changes that a server gives the same time.
func listAfresh(path string) ([]string, error) {
	dir, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	if err := unix.Fadvise(int(dir.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		return nil, err
	}
	names, err := dir.Readdirnames(0)
	slices.Sort(names)
	return names, err
}

// links counts a file's ordinary and .nfs names in the subdirectories of root, and reports whether this machine has made one of the latter.
func (c caller) links(ino uint64, root string) (string, error) {
	count, own := map[bool]int{}, false
	dirs, err := listAfresh(root)
	if err != nil {
		return "", err
	}
	for _, dir := range dirs {
		names, err := listAfresh(filepath.Join(root, dir))
		if err != nil {
			return "", err
		}
		for _, name := range names {
			var st unix.Stat_t
			if err := unix.Lstat(filepath.Join(root, dir, name), &st); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return "", err
			}
			if st.Ino == ino {
				count[isHidden(name)]++
			}
		}
	}
	for _, f := range c {
		own = own || f.ino == ino && f.hiddenPath() != ""
	}
	return fmt.Sprint(count[false], count[true], own), nil
}
