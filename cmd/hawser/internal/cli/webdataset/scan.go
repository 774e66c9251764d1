package webdataset

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/dchest/siphash"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/shardset"
)

// An entry is one source file.
type entry struct {
	Order    uint64 // of its sample when shuffled
	Key, Ext string // its relative path, split at the first dot of the file name
	Size     int64
	ModTime  int64
}

func (e entry) path() string { return e.Key + "." + e.Ext }

// field returns the name under which readers present the file in its sample.
func (e entry) field() string { return strings.ToLower(e.Ext) }

// compareEntries makes the files of a sample adjacent. Ordering by path would not:
// a.d/x.jpg sorts between a.cls and a.jpg.
func compareEntries(a, b entry) int {
	if c := cmp.Or(cmp.Compare(a.Order, b.Order), strings.Compare(a.Key, b.Key)); c != 0 {
		return c
	}
	return strings.Compare(a.field(), b.field())
}

// A scanner feeds the source's files to a sorter.
type scanner struct {
	Options
	dest         *shardset.Destination
	sorter       *shardset.Sorter[entry]
	files, bytes int64 // bytes includes tar headers and padding
	skipped      shardset.Tally
	posixACLs    bool // the source's file system has them
}

func (s *scanner) directory(ctx context.Context, dir string) error {
	f, err := os.Open(s.Source + "/" + dir)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || s.dest.Is(info) {
		return err // the destination may be inside the source
	}
	filesBefore := s.files
	for {
		batch, err := f.ReadDir(1024)
		if err == io.EOF && s.files > filesBefore {
			return s.include(f.Name(), info, false)
		} else if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		for _, d := range batch {
			if err := cmp.Or(s.visit(ctx, dir, d), ctx.Err()); err != nil {
				return err
			}
		}
		s.Progress(0, fmt.Sprintf("found %d files", s.files))
	}
}

func (s *scanner) visit(ctx context.Context, dir string, d fs.DirEntry) error {
	name := d.Name()
	rel := path.Join(dir, name)
	stem, ext, hasExt := strings.Cut(name, ".")
	switch {
	case stem == "":
		s.skipped.Add(rel, "hidden")
		return nil
	case strings.Contains(name, "\n"): // the reader's key pattern can fail to match
		s.skipped.Add(rel, "newline in the name")
		return nil
	case dir == "" && reserved(name), !d.IsDir() && reserved(ext):
		s.skipped.Add(rel, "name reserved by WebDataset")
		return nil
	case d.IsDir():
		return s.directory(ctx, rel)
	}
	info, err := os.Stat(s.Source + "/" + rel)
	switch {
	case err != nil:
		return err
	case info.IsDir():
		s.skipped.Add(rel, "symlink to a directory")
	case !info.Mode().IsRegular():
		s.skipped.Add(rel, "not a regular file")
	case !hasExt:
		s.skipped.Add(rel, "no extension")
	default:
		if err := s.include(s.Source+"/"+rel, info, d.Type() == fs.ModeSymlink); err != nil {
			return err
		}
		e := entry{Key: path.Join(dir, stem), Ext: ext, Size: info.Size(), ModTime: info.ModTime().UnixNano()}
		if s.Shuffle {
			e.Order = siphash.Hash(s.Seed, 0, []byte(e.Key))
		}
		s.files++
		s.bytes += tarSize(e)
		return s.sorter.Add(e, len(rel))
	}
	return nil
}

// include limits the shards to the readers of a file or directory. For a link, info describes its target.
func (s *scanner) include(name string, info fs.FileInfo, isLink bool) (err error) {
	posixACLs := s.posixACLs
	if isLink {
		if name, err = s.dest.IncludePath(name); err != nil {
			return err
		}
		posixACLs = shardset.ShowsPOSIXACLs(path.Dir(name))
	}
	withheld, _, err := shardset.OverstatedBits(name, info.Mode(), posixACLs)
	s.dest.Include(name, info, withheld)
	return err
}

// reserved reports whether readers treat a top-level name or an extension as metadata.
func reserved(name string) bool {
	return strings.HasPrefix(name, "__") && strings.HasSuffix(name, "__")
}
