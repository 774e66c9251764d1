package erofsimage

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/shardset"
	"github.com/hawserfs/hawser/cmd/hawser/internal/xattr"
)

// minReportedHoles is the difference, in bytes, between a file's size and its allocated space from
// which the file is reported as sparse.
const minReportedHoles = 1 << 20

// A scanner feeds the source's entries to a sorter.
type scanner struct {
	Options
	dest           *shardset.Destination
	sorter         *shardset.Sorter[entry]
	files          int64 // includes symlinks
	skipped, notes shardset.Tally
	posixACLs      bool // the source's file system has them
}

// visit adds the entry at rel and its descendants.
func (s *scanner) visit(ctx context.Context, rel string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	info, err := os.Lstat(s.Source + "/" + rel)
	if err != nil {
		return err
	}
	e := entry{Path: rel, Attrs: attributesOf(info)}
	switch {
	case s.dest.Is(info):
		return nil
	case info.IsDir():
		if err := s.list(ctx, rel); err != nil {
			return err
		}
	case info.Mode().IsRegular():
		s.files++
		s.noteFile(rel, info)
	case info.Mode().Type() == fs.ModeSymlink:
		s.files++
		e.Target, err = os.Readlink(s.Source + "/" + rel)
		if err != nil {
			return err
		}
		if path.IsAbs(e.Target) || !filepath.IsLocal(path.Join(path.Dir(rel), e.Target)) {
			s.notes.Add(rel, "symlink to a path outside the images")
		}
	default:
		s.skipped.Add(rel, "device, FIFO or socket")
		return nil
	}
	if err := s.replaceACL(&e); err != nil {
		return err
	}
	if err := s.noteXattrs(rel); err != nil {
		return err
	}
	s.dest.Include(path.Join(s.Source, rel), info, e.Withheld)
	return s.sorter.Add(e, len(e.Path)+len(e.Target))
}

// noteACL is the reason under which entries with an ACL are counted.
const noteACL = "has an ACL, stored with a mode that allows no more"

// replaceACL withholds the permissions that an entry's ACL has restricted. A later change of the ACL also changes the ctime.
func (s *scanner) replaceACL(e *entry) error {
	if e.Attrs.Mode.Type() == fs.ModeSymlink {
		return nil
	}
	bits, hasACL, err := shardset.OverstatedBits(s.Source+"/"+e.Path, e.Attrs.Mode, s.posixACLs)
	if hasACL {
		e.Withheld = bits
		s.notes.Add(e.Path, noteACL)
	}
	if hasACL && s.LostACL != nil {
		s.LostACL(e.Path, e.Attrs.Mode.Perm()&^bits)
	}
	return err
}

// The reasons under which entries with extended attributes are counted.
const (
	noteLabel  = "has an SELinux label, stored without it"
	noteXattrs = "has extended attributes, stored without them"
)

// noteXattrs reports an entry's extended attributes. Those of the system namespace hold ACLs, which replaceACL reports.
func (s *scanner) noteXattrs(rel string) error {
	name := s.Source + "/" + rel
	names, err := xattr.Names(func(p []byte) (int, error) { return unix.Llistxattr(name, p) })
	if err != nil {
		return &os.PathError{Op: "list the extended attributes of", Path: name, Err: err}
	}
	if slices.Contains(names, xattr.SELinux) {
		s.notes.Add(rel, noteLabel)
	}
	if slices.ContainsFunc(names, func(n string) bool { return n != xattr.SELinux && !strings.HasPrefix(n, "system.") }) {
		s.notes.Add(rel, noteXattrs)
	}
	return nil
}

func (s *scanner) list(ctx context.Context, dir string) error {
	f, err := os.OpenFile(s.Source+"/"+dir, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	for {
		names, err := f.Readdirnames(1024)
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		for _, name := range names {
			if err := s.visit(ctx, path.Join(dir, name)); err != nil {
				return err
			}
		}
		s.Progress(0, fmt.Sprintf("found %d files", s.files))
	}
}

// noteFile reports a file that takes more space in an image than in the source.
func (s *scanner) noteFile(rel string, info fs.FileInfo) {
	stat := info.Sys().(*syscall.Stat_t)
	if stat.Nlink > 1 {
		s.notes.Add(rel, "hard link, stored as a copy")
	}
	if info.Size()-stat.Blocks*512 >= minReportedHoles {
		s.notes.Add(rel, "sparse or compressed file, stored at its full size")
	}
}
