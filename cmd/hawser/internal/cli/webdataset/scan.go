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

// Skipped counts the files and directories that were left out for one reason.
type Skipped struct {
	Reason  string `json:"reason"`
	Count   int64  `json:"count"`
	Example string `json:"example"`
}

// A scanner feeds the source's files to a sorter.
type scanner struct {
	Options
	dest         fs.FileInfo
	sorter       sorter
	files, bytes int64 // bytes includes tar headers and padding
	skipped      []Skipped
}

func (s *scanner) directory(ctx context.Context, dir string) error {
	f, err := os.Open(s.Source + "/" + dir)
	if err != nil {
		return err
	}
	defer f.Close()
	if info, err := f.Stat(); err != nil || os.SameFile(info, s.dest) {
		return err // the destination may be inside the source
	}
	for {
		batch, err := f.ReadDir(1024)
		if err == io.EOF {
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
		s.skip(rel, "hidden")
		return nil
	case strings.Contains(name, "\n"): // the reader's key pattern can fail to match
		s.skip(rel, "newline in the name")
		return nil
	case dir == "" && reserved(name), !d.IsDir() && reserved(ext):
		s.skip(rel, "name reserved by WebDataset")
		return nil
	case d.IsDir():
		return s.directory(ctx, rel)
	}
	info, err := os.Stat(s.Source + "/" + rel)
	switch {
	case err != nil:
		return err
	case info.IsDir():
		s.skip(rel, "symlink to a directory")
	case !info.Mode().IsRegular():
		s.skip(rel, "not a regular file")
	case !hasExt:
		s.skip(rel, "no extension")
	default:
		e := entry{Key: path.Join(dir, stem), Ext: ext, Size: info.Size(), ModTime: info.ModTime().UnixNano()}
		if s.Shuffle {
			e.Order = siphash.Hash(s.Seed, 0, []byte(e.Key))
		}
		s.files++
		s.bytes += tarSize(e)
		return s.sorter.add(e)
	}
	return nil
}

// reserved reports whether readers treat a top-level name or an extension as metadata.
func reserved(name string) bool {
	return strings.HasPrefix(name, "__") && strings.HasSuffix(name, "__")
}

func (s *scanner) skip(rel, reason string) {
	for i := range s.skipped {
		if s.skipped[i].Reason == reason {
			s.skipped[i].Count++
			return
		}
	}
	s.skipped = append(s.skipped, Skipped{Reason: reason, Count: 1, Example: rel})
}
