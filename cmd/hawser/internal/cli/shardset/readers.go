package shardset

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// An Audience is a class of users who may read the shards, besides the user who packs them.
type Audience string

// The audiences, from the widest to the narrowest.
const (
	Everyone Audience = "everyone"
	Group    Audience = "group"
	Owner    Audience = "owner"
)

// The permission bits of one class.
const (
	mayRead   fs.FileMode = 4
	maySearch fs.FileMode = 1
)

// Readers are the users who can read everything that has been packed. Whoever reads a shard reads all its files.
type Readers struct {
	Audience Audience `json:"audience"`
	GID      uint32   `json:"gid,omitempty"`     // of the audience Group
	Because  string   `json:"because,omitempty"` // the file or directory that has last narrowed the audience
}

// limit narrows r to the users to whom an entry gives the bits need. withheld is the result of OverstatedBits.
func (r *Readers) limit(path string, info fs.FileInfo, withheld, need fs.FileMode) {
	mode, gid := info.Mode()&^withheld, info.Sys().(*syscall.Stat_t).Gid
	group, others := mode>>3&need == need, mode&need == need
	switch {
	case r.Audience == Owner, group && others, group && r.Audience == Group && r.GID == gid:
	case group && r.Audience == Everyone:
		*r = Readers{Audience: Group, GID: gid, Because: path}
	default:
		*r = Readers{Audience: Owner, Because: path}
	}
}

// Readers returns the users who can read the source's entries that the destination has been told of.
func (d *Destination) Readers() Readers { return d.readers }

// Include limits the shards to the users who can read a file or list a directory. withheld is the result of OverstatedBits.
func (d *Destination) Include(path string, info fs.FileInfo, withheld fs.FileMode) {
	need := mayRead
	if info.IsDir() {
		need |= maySearch
	}
	d.readers.limit(path, info, withheld, need)
}

// IncludePath limits the shards to the users who can pass the directories above the target of path, and returns that
// target. The directories that are also above the shards protect them in the same way, and do not count.
func (d *Destination) IncludePath(path string) (target string, _ error) {
	target, err := realPath(path)
	if err != nil {
		return "", err
	}
	for dir := filepath.Dir(target); dir != "/" && !d.passed[dir] && !strings.HasPrefix(d.realPath+"/", dir+"/"); dir = filepath.Dir(dir) {
		d.passed[dir] = true
		info, err := os.Stat(dir)
		var withheld fs.FileMode
		if err == nil {
			withheld, _, err = OverstatedBits(dir, info.Mode(), ShowsPOSIXACLs(dir))
		}
		if err != nil { // a process can work below a directory that it cannot examine
			d.readers = Readers{Audience: Owner, Because: dir}
			break
		}
		d.readers.limit(dir, info, withheld, maySearch)
	}
	return target, nil
}

// realPath returns the absolute path of a file, without symbolic links.
func realPath(path string) (string, error) {
	path, err := filepath.EvalSymlinks(path)
	if err != nil || filepath.IsAbs(path) {
		return path, err
	}
	dir, err := syscall.Getwd() // os.Getwd can return a path with links
	return filepath.Join(dir, path), err
}

// fingerprint starts that of a plan, so that a run keeps no shard which was written for other readers.
func (r Readers) fingerprint() string {
	if r.Audience == Everyone {
		return ""
	}
	return fmt.Sprintf("%s %d ", r.Audience, r.GID)
}

// create creates a file that only the readers can open.
func (d *Destination) create(path string) (*os.File, error) {
	mode := fs.FileMode(0o600)
	if d.readers.Audience == Everyone {
		mode = 0o666
	}
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, mode)
	if err == nil && d.readers.Audience == Group {
		d.shareWithGroup(f)
	}
	return f, err
}

// shareWithGroup lets the readers' group read a private file, if the umask allows that. The file stays private if the user
// is not in that group, or if it has inherited an ACL, whose entries the group's bits would put in force.
func (d *Destination) shareWithGroup(f *os.File) {
	_, hasACL, aclErr := OverstatedBits(f.Name(), 0o600, false)
	usual, statErr := d.state.Stat()
	if aclErr != nil || statErr != nil || hasACL {
		return
	}
	if f.Chown(-1, int(d.readers.GID)) == nil {
		_ = f.Chmod(0o600 | usual.Mode()&0o040)
	}
}
