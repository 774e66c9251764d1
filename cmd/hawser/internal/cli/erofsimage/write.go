package erofsimage

import (
	"bufio"
	"context"
	"io"
	"io/fs"
	"os"
	"path"
	"syscall"
	"time"

	"github.com/erofs/go-erofs"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/shardset"
)

// writeImage writes an image of the listed entries. Its bytes depend only on these entries.
func writeImage(ctx context.Context, out io.WriteSeeker, source string, entries shardset.List[entry]) error {
	t := &tree{ctx: ctx, source: source, nodes: map[string]*node{}}
	next := entries.Reader()
	for {
		e, err := next()
		if err == io.EOF {
			break
		} else if err != nil {
			return err
		}
		if err := t.add(e); err != nil {
			return err
		}
	}
	buffered := bufferedImage{bufio.NewWriterSize(out, imageBuffer), out}
	w := erofs.Create(buffered, erofs.WithBlockSize(blockSize), erofs.WithBuildTime(0, 0))
	if err := w.CopyFrom(t); err != nil {
		return err
	}
	if err := w.Close(); err != nil {
		return err
	}
	return buffered.Flush()
}

const imageBuffer = 1 << 20 // bytes

// A bufferedImage joins the library's writes, of which each file takes two.
type bufferedImage struct {
	*bufio.Writer
	seeker io.Seeker
}

func (b bufferedImage) Seek(offset int64, whence int) (int64, error) {
	if err := b.Flush(); err != nil {
		return 0, err
	}
	return b.seeker.Seek(offset, whence)
}

// A tree presents the entries of one image to the library, as an fs.FS. The library's other
// interface would copy all data to a temporary file first. Unlike most implementations of fs.FS,
// a tree accepts names that are not UTF-8.
type tree struct {
	ctx    context.Context
	source string
	nodes  map[string]*node // by path
}

// add adds an entry after its directory. It checks those entries that have no data to read.
func (t *tree) add(e entry) error {
	if err := t.ctx.Err(); err != nil {
		return err
	}
	if t.nodes[e.Path] != nil {
		return e.changedError() // the scan saw it twice
	}
	n := &node{entry: e}
	t.nodes[e.Path] = n
	if e.Path != rootPath {
		parent := t.nodes[path.Dir(e.Path)]
		parent.children = append(parent.children, fs.FileInfoToDirEntry(n))
	}
	if e.Attrs.Mode.IsRegular() && e.Attrs.Size > 0 {
		return nil
	}
	return e.checkUnchanged(func() (fs.FileInfo, error) { return os.Lstat(t.source + "/" + e.Path) })
}

// The library passes only paths that ReadDir has returned to these methods.

func (t *tree) Stat(name string) (fs.FileInfo, error)      { return t.nodes[name], nil }
func (t *tree) ReadDir(name string) ([]fs.DirEntry, error) { return t.nodes[name].children, nil }
func (t *tree) ReadLink(name string) (string, error)       { return t.nodes[name].Target, nil }
func (t *tree) Open(name string) (fs.File, error) {
	return &sourceFile{tree: t, node: t.nodes[name]}, nil
}

// A node is the fs.FileInfo of an entry.
type node struct {
	entry
	children []fs.DirEntry
}

func (n *node) Name() string       { return path.Base(n.Path) }
func (n *node) Size() int64        { return n.Attrs.Size }
func (n *node) Mode() fs.FileMode  { return n.Attrs.Mode &^ n.Withheld }
func (n *node) ModTime() time.Time { return time.Unix(n.Attrs.Mtime.Unix()) }
func (n *node) IsDir() bool        { return n.Attrs.Mode.IsDir() }

func (n *node) Sys() any {
	links := 1
	if n.IsDir() {
		links++
	}
	for _, child := range n.children {
		if child.IsDir() {
			links++
		}
	}
	a := n.Attrs
	return &erofs.Stat{UID: a.UID, GID: a.GID, Mtime: uint64(a.Mtime.Sec), MtimeNs: uint32(a.Mtime.Nsec), Nlink: links}
}

// A sourceFile is open only from its first Read, because the library opens all files before it
// reads any. The library stops at the size that it expects, and does not always notice a short
// file. Read therefore fails on an early end, and checks the file when it returns the last byte.
type sourceFile struct {
	tree   *tree
	node   *node
	file   *os.File
	offset int64
}

func (f *sourceFile) Stat() (fs.FileInfo, error) { return f.node, nil }

func (f *sourceFile) Read(p []byte) (int, error) {
	size := f.node.Size()
	if f.offset == size {
		return 0, io.EOF
	}
	if err := f.tree.ctx.Err(); err != nil {
		return 0, err
	}
	if f.file == nil {
		// O_NONBLOCK: the file may have been replaced by a FIFO since the scan.
		file, err := os.OpenFile(f.tree.source+"/"+f.node.Path, os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOFOLLOW, 0)
		if err != nil {
			return 0, err
		}
		f.file = file
	}
	n, err := f.file.ReadAt(p[:min(int64(len(p)), size-f.offset)], f.offset)
	f.offset += int64(n)
	switch {
	case err == io.EOF:
		return n, f.node.changedError()
	case err == nil && f.offset == size:
		return n, f.node.checkUnchanged(f.file.Stat)
	}
	return n, err
}

func (f *sourceFile) Close() error {
	file := f.file
	f.file = nil // the library keeps f until the image is written
	if file == nil {
		return nil
	}
	return file.Close()
}
