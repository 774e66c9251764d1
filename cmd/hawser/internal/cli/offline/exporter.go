package offline

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/treewalk"
)

const (
	exportScratch = ".hawser-export"
	// exportPart is the name prefix of a file that is being written.
	exportPart = ".hawser-part-"
	// exportIncomplete is the name suffix of a file with missing data.
	exportIncomplete = ".hawser-incomplete"
	// progressEvery is the interval between progress reports.
	progressEvery = 2 * time.Second
	// probeSize is how many bytes a destination must accept to count as working.
	probeSize = 256 << 10
)

// An exporter writes a volume to a directory. A file gets its final name only once its data and
// attributes are complete, so a resumed run can skip any file whose name, size and mtime match.
type exporter struct {
	blobReader
	ctx      context.Context
	to       string
	scratch  string // is deleted after the export
	usage    volume.Usage
	sum      *ExportSummary
	links    map[cluster.Ino]string // first name of a file that has several
	reported time.Time
	report   func(string)
	progress func(string)
	ownerOff bool // owners cannot be set, which was reported
	// private closes the top of the copy to all but its owner. It is set for a volume in a junction, which
	// may have been protected only by its exports.
	private bool
	// junctions has the inner volumes by directory. It is empty if each volume gets a directory of its own.
	junctions map[cluster.Ino]cluster.VolumeID
	open      func(_ context.Context, _ cluster.VolumeID, to string) (*exporter, error)
}

// run exports the file or tree at a path in the volume.
func (x *exporter) run(path string) error {
	ino := cluster.RootIno
	parts := strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
	for i, part := range parts {
		e, ok := x.view.Lookup(ino, part)
		if !ok {
			return cluster.ENOENT.Errorf("there is no %q in %s", part, bytename.Path(path))
		}
		ino = e.Ino
		if target, ok := x.junctions[ino]; ok {
			return x.cross(target, x.to, strings.Join(parts[i+1:], "/"))
		}
	}
	a, ok := x.view.Inode(ino)
	if !ok {
		return cluster.ENOENT.Errorf("inode %d not found: the volume's metadata is corrupt or empty", ino)
	}
	if a.Type == cluster.TypeDirectory {
		return treewalk.Walk(x.ctx, x.view.ReadDir, treewalk.Dir(ino), treewalk.Rules{Leave: x.finishDirectory}, x.visit)
	}
	if err := os.MkdirAll(x.to, 0o700); err != nil {
		return err
	}
	to := filepath.Join(x.to, filepath.Base(path))
	return x.tolerate(to, "it is not exported", x.entry(a, to))
}

// cross exports a path of the volume in a junction to a directory.
func (x *exporter) cross(id cluster.VolumeID, to, path string) error {
	inner, err := x.open(x.ctx, id, to)
	if err != nil {
		x.fail("%s: volume %d in this junction is not exported: %v", bytename.Path(to).Brief(), id, err)
		return x.ctx.Err()
	}
	inner.private = true
	return inner.run(path)
}

// lack reports something that could not be read or written.
func (x *exporter) lack(format string, args ...any) { x.report(fmt.Sprintf(format, args...)) }

// fail counts and reports an entry or an attribute that could not be written.
func (x *exporter) fail(format string, args ...any) {
	x.sum.Failed++
	x.lack(format, args...)
}

// tolerate counts and reports the error of one entry, if there is one. It returns an error only if the export must end.
// An errno cannot decide that: ext4 also gives ENOSPC for a large attribute, and EDQUOT may concern one owner.
func (x *exporter) tolerate(path, outcome string, err error) error {
	if err == nil {
		return nil
	}
	if end := cmp.Or(x.ctx.Err(), x.probe()); end != nil {
		return end
	}
	if errno, ok := errors.AsType[unix.Errno](err); ok {
		err = errno // without the path
	}
	x.fail("%s: %s: %v", bytename.Path(path).Brief(), outcome, err)
	return nil
}

// probe returns an error if the destination is full or broken.
func (x *exporter) probe() error {
	f, err := os.CreateTemp(x.to, exportPart)
	if errors.Is(err, fs.ErrPermission) { // the directory already has its final mode
		return nil
	}
	if err == nil {
		_, err = io.CopyN(f, rand.Reader, probeSize) // zeros might take no space
		err = cmp.Or(err, f.Close(), os.Remove(f.Name()))
	}
	if err != nil {
		return fmt.Errorf("the destination is full or failing: %w", err)
	}
	return nil
}

// destination returns the path to which a node of the tree is exported.
func (x *exporter) destination(n *treewalk.Node) string { return filepath.Join(x.to, n.Path()) }

// visit exports a file, or creates a directory. It reports and skips an entry that is corrupt or refused.
func (x *exporter) visit(n *treewalk.Node) error {
	if name := n.Name; n.Depth > 0 && (name == "" || name == "." || name == ".." || strings.ContainsAny(name, "/\x00")) {
		x.fail("%s: invalid entry name %q", x.destination(n.Parent), name)
		return treewalk.ErrSkip
	}
	path := x.destination(n)
	if path == x.scratch {
		x.fail("%s: it is not exported, because the export uses that name: export it with --path", path)
		return treewalk.ErrSkip
	}
	a, ok := x.view.Inode(n.Ino)
	if !ok {
		x.fail("%s: inode %d not found", path, n.Ino)
		return treewalk.ErrSkip
	}
	if n.Type = a.Type; !n.IsDir() { // the inode decides, even if a corrupt entry disagrees
		return x.tolerate(path, "it is not exported", x.entry(a, path))
	}
	if target, ok := x.junctions[n.Ino]; ok {
		return cmp.Or(x.cross(target, path, ""), treewalk.ErrSkip)
	}
	err := os.Mkdir(path, 0o700)
	if errors.Is(err, fs.ErrExist) {
		err = nil
	}
	if err == nil {
		err = os.Chmod(path, 0o700) // an earlier run may have set its final mode
	}
	if err != nil {
		return cmp.Or(x.tolerate(path, "it is not exported, nor is anything below it", err), treewalk.ErrSkip)
	}
	return nil
}

// finishDirectory sets a directory's attributes. That comes last, because creating entries changes them.
func (x *exporter) finishDirectory(n *treewalk.Node) error {
	a, _ := x.view.Inode(n.Ino)
	x.sum.Others++
	path := x.destination(n)
	if x.private && n.Depth == 0 {
		x.report(fmt.Sprintf("%s is in a junction, so only its owner has access; it had the mode %04o", bytename.Path(path), acl.VisibleMode(&a)))
		acl.RestrictToOwner(&a)
	}
	return x.attributes(a, path, path)
}

// entry exports one name of anything other than a directory.
func (x *exporter) entry(a cluster.Attr, path string) error {
	if a.Nlink > 1 {
		if first, ok := x.links[a.Ino]; ok {
			return x.link(first, path)
		}
	}
	err := x.leaf(a, path)
	if err == nil && a.Nlink > 1 {
		if _, e := os.Lstat(path); e == nil {
			x.links[a.Ino] = path
		} else if _, e := os.Lstat(incomplete(path)); e == nil {
			x.links[a.Ino] = incomplete(path)
		}
	}
	return err
}

// incomplete returns the path for a file with missing data. A name too long for
// the suffix is shortened, and kept unique by a hash.
func incomplete(path string) string {
	dir, name := filepath.Split(path)
	if len(name)+len(exportIncomplete) <= cluster.MaxName {
		return path + exportIncomplete
	}
	sum := sha256.Sum256([]byte(name))
	suffix := fmt.Sprintf("-%x%s", sum[:8], exportIncomplete)
	return dir + name[:cluster.MaxName-len(suffix)] + suffix
}

// link creates path as a hard link to first.
func (x *exporter) link(first, path string) error {
	if strings.HasSuffix(first, exportIncomplete) {
		path = incomplete(path)
	}
	x.sum.Others++
	a, e1 := os.Lstat(first)
	b, e2 := os.Lstat(path)
	if e1 == nil && e2 == nil && os.SameFile(a, b) {
		return nil
	}
	if err := removeIfExists(path); err != nil {
		return err
	}
	return os.Link(first, path)
}

// leaf exports anything other than a directory.
func (x *exporter) leaf(a cluster.Attr, path string) error {
	if a.Type == cluster.TypeRegular {
		return x.file(a, path)
	}
	x.sum.Others++
	if st, err := os.Lstat(path); err == nil && st.ModTime().UnixNano() == int64(a.Mtime) {
		return nil // exported by an earlier run
	}
	part := filepath.Join(filepath.Dir(path), fmt.Sprint(exportPart, a.Ino))
	if err := removeIfExists(part); err != nil {
		return err
	}
	var err error
	switch a.Type {
	case cluster.TypeSymlink:
		var target string
		if target, err = x.view.Readlink(a.Ino); err == nil {
			err = os.Symlink(target, part)
		}
	case cluster.TypeFIFO:
		err = unix.Mkfifo(part, 0o600)
	case cluster.TypeSocket:
		err = unix.Mknod(part, unix.S_IFSOCK|0o600, 0)
	case cluster.TypeChar:
		err = unix.Mknod(part, unix.S_IFCHR|0o600, int(unix.Mkdev(a.Major, a.Minor)))
	case cluster.TypeBlock:
		err = unix.Mknod(part, unix.S_IFBLK|0o600, int(unix.Mkdev(a.Major, a.Minor)))
	default:
		err = fmt.Errorf("unknown file type %d", a.Type)
	}
	if err != nil {
		return err
	}
	if err := x.attributes(a, part, path); err != nil {
		return err
	}
	return publish(part, path)
}

// publish gives a part its final name, or else removes it.
func publish(part, path string) error {
	if err := os.Rename(part, path); err != nil {
		return errors.Join(err, os.Remove(part))
	}
	return nil
}

// file exports a regular file.
func (x *exporter) file(a cluster.Attr, path string) error {
	if st, err := os.Lstat(path); err == nil && st.Mode().IsRegular() && st.Size() == int64(a.Size) && st.ModTime().UnixNano() == int64(a.Mtime) {
		x.sum.Files++ // by an earlier run
		if names, _ := x.view.Xattrs(a.Ino); len(names) == 0 {
			return nil
		}
		return x.attributes(a, path, path) // the destination may have refused one, which each run must report
	}
	part := filepath.Join(filepath.Dir(path), fmt.Sprint(exportPart, a.Ino))
	f, err := os.OpenFile(part, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return err
	}
	lost, err := x.data(f, a, path)
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(part))
	}
	if err := x.attributes(a, part, path); err != nil {
		return err
	}
	if lost > 0 {
		x.sum.Damaged++
		return publish(part, incomplete(path))
	}
	if err := publish(part, path); err != nil {
		return err
	}
	x.sum.Files++
	// An earlier run with fewer disks may have left an incomplete copy.
	return removeIfExists(incomplete(path))
}

// data writes a file's contents, and returns the number of missing bytes, which become holes.
func (x *exporter) data(f *os.File, a cluster.Attr, path string) (lost uint64, err error) {
	if err := f.Truncate(int64(a.Size)); err != nil {
		return 0, err
	}
	var writes errgroup.Group // the disk reads the next extent of a large file meanwhile
	writes.SetLimit(1)
	var failed atomic.Bool
	x.view.Extents(a.Ino, 0, ^uint64(0), func(e *volume.Extent) bool {
		if err = x.ctx.Err(); err != nil {
			return false
		}
		buf, off := bufpool.Get(int(e.Len)), int64(e.Off)
		if why := x.readExtent(e, buf.B); why != nil {
			buf.Release()
			x.lack("%s: bytes %d to %d are missing: blob %v %v", path, e.Off, e.End(), e.Blob, why)
			lost += uint64(e.Len)
			return true
		}
		write := func() error {
			defer buf.Release()
			_, err := f.WriteAt(buf.B, off)
			if err != nil {
				failed.Store(true)
			}
			return err
		}
		if e.End() < a.Size {
			writes.Go(write)
		} else {
			err = write()
		}
		x.sum.Bytes += uint64(e.Len)
		x.reportProgress()
		return !failed.Load()
	})
	return lost, cmp.Or(writes.Wait(), err)
}

// attributes sets owner, mode, extended attributes, ACL and times, in this order. Its reports use finalPath,
// which a file gets afterwards.
func (x *exporter) attributes(a cluster.Attr, path, finalPath string) error {
	check := func(what string, err error) error { return x.tolerate(finalPath, what+" could not be set", err) }
	if !x.ownerOff {
		if err := os.Lchown(path, int(a.UID), int(a.GID)); errors.Is(err, fs.ErrPermission) {
			x.ownerOff = true
			x.fail("owners could not be set (%v): run this as root to keep them", err)
		} else if err := check("its owner", err); err != nil {
			return err
		}
	}
	if a.Type != cluster.TypeSymlink {
		if err := removePOSIXACLs(path, a.Type); err != nil {
			x.fail("%s: only its owner has access, because the destination's ACL could not be removed: %v", bytename.Path(finalPath), err)
			acl.RestrictToOwner(&a)
		}
		// os.Chmod encodes the setuid, setgid and sticky bits differently.
		if err := check("its mode", unix.Chmod(path, acl.SafeMode(&a))); err != nil {
			return err
		}
	}
	names, err := x.view.Xattrs(a.Ino)
	if err != nil {
		return check("its extended attributes", err)
	}
	for _, name := range names {
		value, err := x.view.Xattr(a.Ino, name)
		if err == nil {
			err = unix.Lsetxattr(path, "user."+name, value, 0)
		}
		if err := check(fmt.Sprintf("its extended attribute %q", name), err); err != nil {
			return err
		}
	}
	x.exportACL(&a, path, bytename.Path(finalPath))
	times := []unix.Timespec{unix.NsecToTimespec(int64(a.Atime)), unix.NsecToTimespec(int64(a.Mtime))}
	return check("its times", unix.UtimesNanoAt(unix.AT_FDCWD, path, times, unix.AT_SYMLINK_NOFOLLOW))
}

func removeIfExists(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// reportProgress reports the progress, at most once per progressEvery.
func (x *exporter) reportProgress() {
	if now := time.Now(); now.Sub(x.reported) >= progressEvery {
		x.reported = now
		u := x.usage
		x.progress(fmt.Sprintf("%d of %d inodes, %s written of %s", x.sum.Files+x.sum.Others, u.Inodes, humanize.IBytes(x.sum.Bytes), humanize.IBytes(u.Bytes)))
	}
}
