// Package dirstore implements objstore.Store on a directory. Keys are relative paths.
package dirstore

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/recycle"
)

const (
	tempDir   = ".incomplete" // holds objects while they are written
	abandoned = 24 * time.Hour
)

// buffers has the memory of the requests that have succeeded. After an error, a request may still use its buffer.
var buffers recycle.Pool

// A Store keeps objects in a subdirectory of a root directory. It never creates the root,
// and neither a key nor a symbolic link can lead out of it.
type Store struct {
	root, dir string
	cleanup   sync.Once
}

// New returns the store in dir, which is relative to root. The first Put creates dir.
func New(root, dir string) *Store { return &Store{root: root, dir: path.Clean(dir)} }

// do opens the root for one request, so that a remount takes effect. See gate.run for fn.
func (s *Store) do(ctx context.Context, key string, fn func(root *os.Root, name string) error) error {
	if !fs.ValidPath(key) {
		return fmt.Errorf("%w: %q is not a relative path", objstore.ErrDenied, key)
	}
	return gateOf(s.root).run(ctx, func() error {
		root, err := os.OpenRoot(s.root)
		if err != nil {
			return fmt.Errorf("%w: %v", objstore.ErrUnavailable, err)
		}
		defer root.Close()
		if err = fn(root, path.Join(s.dir, key)); errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("%q: %w", key, objstore.ErrNotFound)
		}
		return err
	})
}

func describe(key string, f fs.FileInfo) objstore.Info {
	etag := fmt.Sprintf("%x-%x-%x", f.Sys().(*syscall.Stat_t).Ino, f.Size(), f.ModTime().UnixNano())
	return objstore.Info{Key: key, Size: f.Size(), ETag: etag, Modified: f.ModTime()}
}

// Read implements objstore.Store.
func (s *Store) Read(ctx context.Context, key, etag string, off int64, p []byte) error {
	data := buffers.Get(len(p))
	err := s.do(ctx, key, func(root *os.Root, name string) error {
		f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a FIFO must not block
		if err != nil {
			return err
		}
		defer f.Close()
		stat, err := f.Stat()
		if err != nil {
			return err
		}
		if etag != "" && etag != describe(key, stat).ETag || off+int64(len(data)) > stat.Size() {
			return fmt.Errorf("%q: %w", key, objstore.ErrChanged)
		}
		_, err = f.ReadAt(data, off)
		return err
	})
	if err == nil {
		copy(p, data)
		buffers.Put(data)
	}
	return err
}

// Stat implements objstore.Store.
func (s *Store) Stat(ctx context.Context, key string) (objstore.Info, error) {
	var stat fs.FileInfo
	if err := s.do(ctx, key, func(root *os.Root, name string) (err error) {
		stat, err = root.Stat(name)
		return err
	}); err != nil {
		return objstore.Info{}, err
	}
	return describe(key, stat), nil
}

// Put implements objstore.Store. It holds the object in memory, and returns after the
// object and its path are durable.
func (s *Store) Put(ctx context.Context, key string, src io.ReaderAt, size int64) (objstore.Info, error) {
	data := buffers.Get(int(size))
	if _, err := io.ReadFull(io.NewSectionReader(src, 0, size), data); err != nil {
		return objstore.Info{}, err
	}
	if err := s.write(ctx, key, data, (*os.Root).Rename); err != nil {
		return objstore.Info{}, err
	}
	buffers.Put(data)
	return s.Stat(ctx, key)
}

// Create implements objstore.Store with a hard link, which is atomic also over NFS. It ignores
// the condition on a file system without hard links.
func (s *Store) Create(ctx context.Context, key string, data []byte) error {
	return s.write(ctx, key, slices.Clone(data), func(root *os.Root, temp, name string) error {
		switch err := root.Link(temp, name); {
		case errors.Is(err, fs.ErrExist):
			return fmt.Errorf("%q: %w", key, objstore.ErrExists)
		case errors.Is(err, errors.ErrUnsupported), errors.Is(err, syscall.EPERM):
			return root.Rename(temp, name)
		case err != nil:
			return err
		}
		return root.Remove(temp)
	})
}

// write stores data in a temporary file, which publish moves to the object's name. It may use data after it has returned.
func (s *Store) write(ctx context.Context, key string, data []byte, publish func(root *os.Root, temp, name string) error) error {
	return s.do(ctx, key, func(root *os.Root, name string) error {
		temp := path.Join(s.dir, tempDir, rand.Text())
		s.cleanup.Do(func() { removeAbandoned(root, path.Dir(temp)) })
		for _, p := range []string{temp, name} {
			if err := root.MkdirAll(path.Dir(p), 0o700); err != nil {
				return err
			}
		}
		err := writeFile(root, temp, data)
		if err == nil {
			err = publish(root, temp, name)
		}
		if err != nil {
			_ = root.Remove(temp) // removeAbandoned retries
			return err
		}
		return syncParents(root, name)
	})
}

func writeFile(root *os.Root, name string, data []byte) error {
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if _, err = f.Write(data); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

func syncParents(root *os.Root, name string) error {
	for name != "." {
		name = path.Dir(name)
		d, err := root.Open(name)
		if err != nil {
			return err
		}
		if err := errors.Join(d.Sync(), d.Close()); err != nil && !errors.Is(err, syscall.EINVAL) {
			return err
		}
	}
	return nil
}

// removeAbandoned removes the files of puts that a crash interrupted, as far as it can.
func removeAbandoned(root *os.Root, dir string) {
	entries, _ := fs.ReadDir(root.FS(), dir)
	for _, e := range entries {
		if stat, err := e.Info(); err == nil && time.Since(stat.ModTime()) > abandoned {
			_ = root.Remove(path.Join(dir, e.Name()))
		}
	}
}

// Delete implements objstore.Store.
func (s *Store) Delete(ctx context.Context, key string) error {
	if err := s.do(ctx, key, (*os.Root).Remove); !errors.Is(err, objstore.ErrNotFound) {
		return err
	}
	return nil
}

// List implements objstore.Store. It reads each directory on its way in full.
func (s *Store) List(ctx context.Context, prefix string, from objstore.Position, limit int) (objstore.Page, error) {
	l := listing{prefix: prefix, after: from.After, limit: min(max(limit, 1), objstore.MaxPage)}
	if err := s.do(ctx, ".", func(root *os.Root, name string) error { return l.walk(root.FS(), name, "") }); err != nil {
		return objstore.Page{}, err
	}
	return objstore.SortedPage(l.page, len(l.page) == l.limit), nil
}

type listing struct {
	prefix, after string
	limit         int
	page          []objstore.Info
}

// walk lists directory dir, whose keys start with base.
func (l *listing) walk(fsys fs.FS, dir, base string) error {
	entries, err := fs.ReadDir(fsys, dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(keyPart(a), keyPart(b)) })
	for _, e := range entries {
		switch key := base + keyPart(e); {
		case len(l.page) == l.limit:
			return nil
		case e.IsDir() && e.Name() != tempDir && l.mayContain(key):
			err = l.walk(fsys, path.Join(dir, e.Name()), key)
		case !e.IsDir() && strings.HasPrefix(key, l.prefix) && key > l.after:
			var stat fs.FileInfo
			if stat, err = e.Info(); err == nil {
				l.page = append(l.page, describe(key, stat))
			}
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func (l *listing) mayContain(dir string) bool {
	return (strings.HasPrefix(dir, l.prefix) || strings.HasPrefix(l.prefix, dir)) && (dir > l.after || strings.HasPrefix(l.after, dir))
}

func keyPart(e fs.DirEntry) string {
	if e.IsDir() {
		return e.Name() + "/"
	}
	return e.Name()
}
