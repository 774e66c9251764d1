// Package source reads the tree that a migration copies: a local directory, or an export of an
// NFSv3 or NFSv4 server. It has no operation that changes anything.
//
// A tree is read through open files. A directory opens its entries itself, by descriptor or file
// handle, and never follows a symbolic link. Users who rename or replace files during a migration
// therefore cannot lead it out of the tree, or give one file's data the permissions of another.
package source

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/acl"
)

// Any error other than these concerns one file.
var (
	// ErrUnavailable means that the whole source does not respond.
	ErrUnavailable = errors.New("the source is unavailable")
	// ErrChanged means that a file is no longer as it was listed.
	ErrChanged = errors.New("it changed or vanished during the copy")
	// ErrAbsent is the source's answer that a directory has no such name.
	ErrAbsent = errors.New("it does not exist")
)

// A Name is a file's name, which need not be UTF-8. In JSON, it is a Go string literal.
type Name string

// MarshalText implements encoding.TextMarshaler.
func (n Name) MarshalText() ([]byte, error) { return strconv.AppendQuoteToASCII(nil, string(n)), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (n *Name) UnmarshalText(text []byte) error {
	s, err := strconv.Unquote(string(text))
	*n = Name(s)
	return err
}

// An Entry is a name in a directory, with the attributes of its file.
type Entry struct {
	Name   Name             `json:"name"`
	ID     uint64           `json:"id"` // the inode number
	Handle []byte           `json:"handle,omitempty"`
	Type   cluster.FileType `json:"type"`
	Mode   uint32           `json:"mode"`
	UID    uint32           `json:"uid"`
	GID    uint32           `json:"gid"`
	Nlink  uint32           `json:"nlink"`
	Major  uint32           `json:"major,omitempty"`
	Minor  uint32           `json:"minor,omitempty"`
	Size   uint64           `json:"size"`
	Used   uint64           `json:"used"` // bytes on disk
	Atime  cluster.Time     `json:"atime"`
	Mtime  cluster.Time     `json:"mtime"`
	Ctime  cluster.Time     `json:"ctime"`
	Flags  uint64           `json:"flags,omitempty"` // the bits of fileFlags that a local file has

	Mount bool  `json:"-"` // another file system is mounted here; other attributes may be missing
	Err   error `json:"-"` // the attributes could not be read
}

// Sparse reports whether a regular file may have holes.
func (e *Entry) Sparse() bool { return e.Used < e.Size }

// check returns ErrChanged unless now is the same file with the same owner and mode.
func (e *Entry) check(now *Entry) error {
	if now.ID != e.ID || now.Type != e.Type || now.UID != e.UID || now.GID != e.GID || now.Mode != e.Mode {
		return ErrChanged
	}
	return nil
}

// Details are what the copy of a file gets besides its data.
type Details struct {
	Attr   cluster.Attr // with the translated ACL, and the mode that goes with it
	Target string
	Xattrs []volume.Xattr // sorted
	Lost   []string       // describes what cannot be kept
	// Written reports that a regular file no longer has the size and time that were listed.
	Written bool

	nameBytes, valueBytes int // in Xattrs
}

func newDetails(e *Entry) Details {
	return Details{Attr: cluster.Attr{
		Type: e.Type, Mode: e.Mode, UID: e.UID, GID: e.GID, Size: e.Size, Major: e.Major, Minor: e.Minor, Atime: e.Atime, Mtime: e.Mtime,
	}}
}

// confirm compares a file's present attributes, and the translated ones, with those that were listed.
func (d *Details) confirm(listed, now *Entry) error {
	d.checkSetGID(listed.Mode)
	d.Written = listed.Type == cluster.TypeRegular && (now.Size != listed.Size || now.Mtime != listed.Mtime)
	return listed.check(now)
}

// checkSetGID drops and reports a set-group-id bit that would mean something else in the copy. The bit
// affects a program only together with the group's execute bit, which the translation of an ACL can change.
func (d *Details) checkSetGID(original uint32) {
	const program = cluster.ModeSetGID | 0o010
	if d.Attr.Type == cluster.TypeDirectory || original&cluster.ModeSetGID == 0 || acl.VisibleMode(&d.Attr)&program == original&program {
		return
	}
	d.Attr.Mode &^= cluster.ModeSetGID
	d.lose("the set-group-id bit was dropped, because the mode and the ACL disagree on whether the file's group may execute it")
}

// Limits for one file. Its extended attributes must fit one command.
const (
	maxXattrNames  = 32 << 10
	maxXattrValues = 448 << 10
	maxLost        = 8
)

func (d *Details) lose(text string) {
	if len(d.Lost) < maxLost {
		d.Lost = append(d.Lost, text)
	}
}

// noteACL records the outcome of translating an ACL.
func (d *Details) noteACL(lost []string, err error) {
	if err != nil {
		d.lose("only the owner has access, because " + err.Error())
	}
	for _, text := range lost {
		d.lose(text)
	}
}

// addXattr adds an attribute of the user namespace. name lacks the namespace's prefix.
func (d *Details) addXattr(name string, value []byte) {
	nameBytes, valueBytes := d.nameBytes+len(name)+1, d.valueBytes+len(value)
	i, found := slices.BinarySearchFunc(d.Xattrs, name, func(x volume.Xattr, name string) int { return strings.Compare(x.Name, name) })
	switch {
	case found:
	case len(name) > cluster.MaxName || len(value) > volume.MaxXattrValue || nameBytes > maxXattrNames || valueBytes > maxXattrValues:
		d.lose(fmt.Sprintf("the extended attribute %.255q exceeds the size limit", "user."+name))
	default:
		d.Xattrs = slices.Insert(d.Xattrs, i, volume.Xattr{Name: name, Value: string(value)})
		d.nameBytes, d.valueBytes = nameBytes, valueBytes
	}
}

// NoData is the result of File.NextData if only a hole follows.
const NoData = math.MaxUint64

// A File is an open file or directory. Its methods other than List are safe for concurrent use.
type File interface {
	// Details returns ErrChanged unless they belong to the owner and mode that were listed.
	Details(context.Context) (Details, error)
	// ReadAt fills p, or returns ErrChanged if the file is too short. After any other error,
	// p may still be written.
	ReadAt(ctx context.Context, p []byte, off uint64) error
	// NextData returns the offset of the first data at or after off. It returns off if the
	// source does not know where its holes are.
	NextData(ctx context.Context, off uint64) (uint64, error)

	// List returns the next entries of a directory, or io.EOF after the last.
	List(context.Context) ([]Entry, error)
	// Lookup returns an entry of a directory, or ErrAbsent.
	Lookup(context.Context, Name) (Entry, error)
	// Open opens an entry of a directory. The root of an NFS source opens any entry of its tree.
	Open(context.Context, *Entry) (File, error)

	Close(context.Context)
}

// A Location names a source. It is stored in JSON.
type Location struct {
	Source string `json:"source"` // an absolute directory, or nfs://HOST[:PORT]/EXPORT
	// Version is the NFS version, one of Versions. If it is empty, Open finds the best.
	Version string `json:"nfs_version,omitempty"`
	// TrustModes accepts an NFS server or a mount that does not disclose ACLs.
	TrustModes bool `json:"trust_modes,omitempty"`
}

// IsNFS reports whether the location is a URL, and not a directory.
func (l Location) IsNFS() bool { return strings.Contains(l.Source, "://") }

// Directory returns the path of the source on its node or server.
func (l Location) Directory() string {
	if !l.IsNFS() {
		return path.Clean(l.Source)
	}
	_, export, _ := parseURL(l.Source) // Open reports an error
	return export
}

// A Fingerprint is what a later pass, or another node, must find at a location.
type Fingerprint struct {
	Version string `json:"nfs_version,omitempty"` // that was negotiated
	// Root identifies the root directory. It changes if the source's file system is unmounted.
	Root string `json:"root"`
	// Origin adds to Root, which must stay as it is because earlier releases compare it.
	Origin Origin `json:"origin,omitzero"`
}

// A Tree is an open source. Closing its Root closes it.
type Tree struct {
	Root  File
	Entry Entry      // of Root
	Shows Visibility // of a local source
	Fingerprint
}

// An Opener opens sources on one node.
type Opener struct {
	Node cluster.NodeID
	// Directories confines local sources. It comes from the node's own configuration, because
	// peers can write job records.
	Directories []string
	// Names, unless it is nil, returns the id of the user or group name@domain.
	Names func(ctx context.Context, name string, group bool) (uint32, bool)
}

// Open opens a source.
func (o Opener) Open(ctx context.Context, l Location) (*Tree, error) {
	open := o.openMount
	if l.IsNFS() {
		open = o.openNFS
	}
	tree, err := open(ctx, l)
	if err != nil {
		return nil, err
	}
	tree.Root = isolate(tree.Root)
	return tree, nil
}

// resolver returns a function that finds the id of an NFSv4 owner or group.
func (o Opener) resolver(ctx context.Context) func(name string, group bool) (uint32, bool) {
	return func(name string, group bool) (uint32, bool) {
		if id, err := strconv.ParseUint(name, 10, 32); err == nil || o.Names == nil {
			return uint32(id), err == nil
		}
		return o.Names(ctx, name, group)
	}
}

// timeOf converts a time, and clamps it to the years that a cluster.Time covers.
func timeOf(seconds, nanoseconds int64) cluster.Time {
	const most = math.MaxInt64/int64(time.Second) - 5
	return cluster.Time(min(max(seconds, -most), most)*int64(time.Second) + nanoseconds)
}
