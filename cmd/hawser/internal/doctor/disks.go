package doctor

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cmd/hawser/internal/holes"
	"github.com/hawserfs/hawser/cmd/hawser/internal/mounts"
	"github.com/hawserfs/hawser/conf"
)

// The settings that name directories.
const (
	dataDir  = "node.data"
	storeDir = "node.disks"
	cacheDir = "cache.disk"
)

const (
	slowLogSync   = 10 * time.Millisecond
	slowStoreSync = 50 * time.Millisecond // allows for hard disks
	minDataFree   = 2 << 30
)

type directory struct {
	setting, path string
	diskFacts
	place mounts.Place // not set by a Watch
	err   error
}

func (d directory) String() string { return d.path + " (" + d.setting + ")" }

func directories(c conf.Config) []directory {
	dirs := []directory{{setting: dataDir, path: c.Node.Data}}
	if hasRole(c, "data") {
		for _, path := range c.Node.Disks {
			dirs = append(dirs, directory{setting: storeDir, path: path})
		}
	}
	if c.Cache.Disk != "" {
		dirs = append(dirs, directory{setting: cacheDir, path: c.Cache.Disk})
	}
	return dirs
}

func checkDisks(ctx context.Context, c conf.Config) findings {
	dirs := parallel(directories(c), func(d directory) directory {
		path := d.path
		d.place, d.err = bounded(ctx, func() (mounts.Place, error) { return mounts.Locate(path), nil })
		if d.err == nil && !d.place.Unmounted() {
			d.diskFacts, d.err = bounded(ctx, func() (diskFacts, error) { return probeDisk(path) })
		}
		if d.setting == storeDir && !d.place.Unmounted() && d.err == nil {
			// On a busy disk the probe can time out, which is no fault.
			verdict, _ := bounded(ctx, func() (bool, error) { return holes.Check(path) != nil, nil })
			d.keepsSpace = verdict || holes.KnownToKeepSpace(d.magic)
		}
		return d
	})
	fstab := reviewFstab(dirs)
	dirs = slices.DeleteFunc(dirs, func(d directory) bool { return d.place.Unmounted() })
	return slices.Concat(fstab, reviewDisks(c, dirs), reviewEncryption(dirs))
}

// reviewFstab compares the directories with /etc/fstab. The first one is node.data.
func reviewFstab(dirs []directory) (f findings) {
	for _, d := range dirs {
		entry := d.place.Planned
		optional := d.setting != dataDir && len(entry.Point) > 1 && entry.Point != dirs[0].place.Planned.Point
		if d.place.Unmounted() {
			severity := Warning
			if d.setting == dataDir {
				severity = Error // the server does not start
			}
			f.add(severity, "disks", "%v lacks its disk: /etc/fstab lists %s, which is not mounted", d, entry.Point).fix("mount it, or correct /etc/fstab")
		}
		if optional && !entry.Has("nofail") && !entry.Has("noauto") {
			f.add(Warning, "disks", "the machine does not boot if the disk of %v fails", d).fix("add the option nofail to %s in /etc/fstab", entry.Point)
		}
	}
	return f
}

func reviewDisks(c conf.Config, dirs []directory) (f findings) {
	stores := map[uint64]directory{}
	for _, d := range dirs {
		if d.err != nil {
			f = append(f, reviewUnwritable(d)...)
			continue
		}
		problems := slices.Concat(reviewFileSystem(c, d), reviewSpace(c, d))
		if other, shared := stores[d.device]; shared {
			problems.add(Warning, "disks", "%v shares a file system with %v: they fail together and compete for space", d, other).
				fix("give each a device of its own; drain a disk before you remove it")
		} else if d.setting == storeDir {
			stores[d.device] = d
		}
		f = slices.Concat(f, problems.orOK("disks", "%v: %s free", d, humanize.IBytes(d.free)), reviewSync(d))
	}
	return f
}

func reviewUnwritable(d directory) (f findings) {
	f.add(Error, "disks", "cannot write to %v: %v", d, d.err).fix("%s", diskRemedy(d.err))
	return f
}

func diskRemedy(err error) string {
	switch {
	case errors.Is(err, fs.ErrPermission):
		return "run this as the server's user, and give that user write access"
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		return "free some space, but delete nothing in Hawser's directories"
	}
	return "check the path, that its disk is mounted read-write, and `dmesg`"
}

func reviewFileSystem(c conf.Config, d directory) (f findings) {
	if d.setting == cacheDir {
		if d.missing {
			f.add(Error, "disks", "%v does not exist", d).fix("mount the SSD and create the directory")
		}
		return f
	}
	const remedy = "use a local disk with XFS or ext4"
	switch d.magic {
	case unix.TMPFS_MAGIC, unix.RAMFS_MAGIC:
		f.add(Error, "disks", "%v is in memory: a reboot loses its data", d).asRisk().fix(remedy)
	case unix.OVERLAYFS_SUPER_MAGIC:
		f.add(Warning, "disks", "%v is on an overlay: removing the container loses its data", d).fix(remedy)
	case unix.NFS_SUPER_MAGIC, unix.CEPH_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC, unix.SMB2_SUPER_MAGIC, unix.V9FS_MAGIC, unix.FUSE_SUPER_MAGIC:
		f.add(Warning, "disks", "%v is on a network or FUSE file system", d).fix(remedy)
	}
	if d.setting != storeDir {
		return f
	}
	switch {
	case d.keepsSpace && c.Store.RequireHoles:
		f.add(Error, "disks", "%v: %v", d, holes.ErrKeepsSpace).asRisk().fix(remedy + "; if it is already in use, run `hawser disk replace`")
	case d.keepsSpace:
		f.add(Warning, "disks", "%v: %v", d, holes.ErrKeepsSpace).fix(remedy)
	}
	switch {
	case d.onRoot && filepath.Dir(d.path) == filepath.Clean(c.Node.Data):
		f.add(Note, "disks", "%v is on the root file system, with %s free", d, humanize.IBytes(d.free)).fix("for production, list dedicated disks in node.disks")
	case d.onRoot:
		f.add(Warning, "disks", "%v is on the root file system", d).fix("mount its disk, with the option nofail in /etc/fstab; if the directory is already in use, first drain and remove it")
	}
	return f
}

func reviewSpace(c conf.Config, d directory) (f findings) {
	free, reserve := humanize.IBytes(d.free), uint64(c.Store.Reserve)
	switch {
	case d.setting == dataDir && d.free < minDataFree:
		f.add(Warning, "disks", "%v has only %s free", d, free).fix("enlarge the file system: a node cannot serve once it is full")
	case d.setting == storeDir && d.free <= reserve:
		f.add(Error, "disks", "%v has %s free, within store.reserve (%v)", d, free, c.Store.Reserve).asFullStore(d.path).
			fix("move other programs' files off the disk, use a larger one, or delete files through a mount")
	case d.setting == storeDir && d.free-reserve < (d.size-reserve)/100*uint64(100-c.Store.HighWater):
		f.add(Warning, "disks", "%v is over %v full, with %s free", d, c.Store.HighWater, free).fix("delete files through a mount, or add disks")
	case d.setting == cacheDir && d.size < uint64(c.Cache.DiskSize):
		f.add(Warning, "disks", "%v holds only %s", d, humanize.IBytes(d.size)).fix("lower cache.disk_size (%v)", c.Cache.DiskSize)
	}
	return f
}

func reviewSync(d directory) (f findings) {
	const result = "%v: median latency %v"
	switch {
	case d.setting == cacheDir:
	case d.setting == dataDir && d.sync > slowLogSync:
		f.add(Warning, "sync", result, d, d.sync).fix("every commit waits for this: put node.data on an SSD with power-loss protection")
	case d.sync > slowStoreSync:
		f.add(Warning, "sync", result, d, d.sync).fix("check the disk's load and health, and replace it if it is slow when idle")
	default:
		f.add(OK, "sync", result, d, d.sync)
	}
	return f
}
