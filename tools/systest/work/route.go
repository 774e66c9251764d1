package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// A route is a way to the files of a dataset. Its methods can be called concurrently.
type route interface {
	mkdir(path string) error
	// list returns the sorted paths of the entries in root's subdirectories.
	list(root string) ([]string, error)
	create(path string) (syncedWriter, error)
	open(path string) (io.ReadCloser, error)
}

type syncedWriter interface {
	io.WriteCloser
	Sync() error
}

// A mountRoute uses the kernel.
type mountRoute struct{}

func (mountRoute) mkdir(path string) error { return os.Mkdir(path, 0o755) }

func (mountRoute) list(root string) ([]string, error) {
	return filepath.Glob(filepath.Join(root, "*", "*"))
}

func (mountRoute) create(path string) (syncedWriter, error) { return os.Create(path) }

func (mountRoute) open(path string) (io.ReadCloser, error) {
	// os.Open would add system calls for Go's poller, and each is slow in user-mode Linux.
	fd, err := syscall.Open(path, syscall.O_RDONLY, 0)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), path), nil
}

// A clientRoute reaches a server's /main with the project's own client. It caches only the handles of directories.
type clientRoute struct {
	c *client.Client

	mu   sync.Mutex
	dirs map[string]client.FH
}

func dialRoute(addr string) (*clientRoute, error) {
	c, err := client.Dial(context.Background(), addr, client.Options{Conns: 4})
	if err != nil {
		return nil, err
	}
	return &clientRoute{c: c, dirs: map[string]client.FH{}}, nil
}

func (r *clientRoute) close() error { return r.c.Close(context.Background()) }

func (r *clientRoute) dir(path string) (client.FH, error) {
	r.mu.Lock()
	fh, known := r.dirs[path]
	r.mu.Unlock()
	if known {
		return fh, nil
	}
	fh, err := r.c.Walk(context.Background(), filepath.Join("main", path))
	if err == nil {
		r.remember(path, fh)
	}
	return fh, err
}

func (r *clientRoute) remember(path string, fh client.FH) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dirs[path] = fh
}

func (r *clientRoute) mkdir(path string) error {
	parent, err := r.dir(filepath.Dir(path))
	if err != nil {
		return err
	}
	fh, err := r.c.Mkdir(context.Background(), parent, filepath.Base(path), 0o755)
	if err == nil {
		r.remember(path, fh)
	}
	return err
}

// list reads all subdirectories at once.
func (r *clientRoute) list(root string) ([]string, error) {
	dirs, err := r.entries(root)
	if err != nil {
		return nil, err
	}
	files := make([][]string, len(dirs))
	err = parallel(len(dirs), func(i int) (err error) {
		files[i], err = r.entries(dirs[i])
		return err
	})
	paths := slices.Concat(files...)
	slices.Sort(paths)
	return paths, err
}

func (r *clientRoute) entries(dir string) (paths []string, _ error) {
	fh, err := r.dir(dir)
	if err != nil {
		return nil, err
	}
	entries, err := r.c.ReadAllDir(context.Background(), fh, proto.AttrType)
	for _, e := range entries {
		paths = append(paths, filepath.Join(dir, e.Name))
	}
	return paths, err
}

func (r *clientRoute) create(path string) (syncedWriter, error) {
	dir, err := r.dir(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	f, err := r.c.CreateFile(context.Background(), dir, filepath.Base(path), 0o644)
	return &clientFile{f: f}, err
}

func (r *clientRoute) open(path string) (io.ReadCloser, error) {
	dir, err := r.dir(filepath.Dir(path))
	if err != nil {
		return nil, err
	}
	f, _, err := r.c.Open(context.Background(), dir, filepath.Base(path), nil)
	return &clientFile{f: f}, err
}

// A clientFile is read or written in order, with one call in flight.
type clientFile struct {
	f         *client.File
	offset    uint64
	verifiers []uint64 // of the unstable WRITEs
}

func (f *clientFile) Read(p []byte) (int, error) {
	n, eof, err := f.f.Read(context.Background(), f.offset, p)
	f.offset += uint64(n)
	if err == nil && eof {
		err = io.EOF
	}
	return n, err
}

// Write leaves it to the server when to make the data durable, as a kernel does.
func (f *clientFile) Write(p []byte) (int, error) {
	w, err := f.f.Write(context.Background(), f.offset, p, proto.Unstable)
	if err != nil {
		return 0, err
	}
	f.offset += uint64(w.Count)
	if w.Committed != proto.FileSync {
		f.verifiers = append(f.verifiers, w.Verifier)
	}
	if w.Count < len(p) {
		return w.Count, io.ErrShortWrite
	}
	return w.Count, nil
}

// Sync sends a COMMIT unless every WRITE was stable.
func (f *clientFile) Sync() error {
	if len(f.verifiers) == 0 {
		return nil
	}
	committed, err := f.f.Commit(context.Background())
	if err != nil {
		return err
	}
	if slices.ContainsFunc(f.verifiers, func(v uint64) bool { return v != committed }) {
		return errors.New("the server may have lost unstable writes")
	}
	return nil
}

func (f *clientFile) Close() error { return f.f.Close(context.Background()) }
