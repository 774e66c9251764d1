// Package billyfs gives Go programs a directory of a Hawser cluster as a go-billy file
// system. It uses NFSv4.2 directly and needs no mount. A process without privileges
// needs an export with the option insecure.
//
// Nothing is cached. Each Write is durable when it returns, so wrap files in bufio for
// small reads and writes. As on a hard mount, calls wait through restarts and failovers.
//
// Paths and symbolic links resolve within the root: absolute ones start there, and those
// that climb above it fail with billy.ErrCrossedBoundary. Other errors are those of
// package os, so os.IsNotExist works. Calls that create a name also create its parent
// directories. File systems and files are safe for concurrent use.
package billyfs

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/go-git/go-billy/v5"

	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// closeTimeout limits how long Close waits for an unresponsive server.
const closeTimeout = 30 * time.Second

// Options configure Dial.
type Options struct {
	// Client sets the user (root by default), TLS and connections. Its choice of
	// protocol version and callbacks is ignored.
	Client client.Options
	// Umask applies to new files and directories. Nil means 022.
	Umask *os.FileMode
}

// An FS is a directory tree on the server.
type FS struct {
	*session
	chroots []string // arguments of the Chroot calls that lead to this FS
}

var (
	_ billy.Filesystem = (*FS)(nil)
	_ billy.Change     = (*FS)(nil)
)

// A session is the state that an FS shares with its chroots.
type session struct {
	ctx      context.Context // billy's methods take none
	client   *client.Client
	root     client.FH
	rootPath string
	umask    uint32
	maxIO    int
	appendMu sync.Mutex // makes finding the end of a file and writing there one step
	close    func() error
}

// Dial connects to addr (host:port) and returns the directory dir, such as "/main".
// When ctx ends, all calls in progress and all later ones fail. The caller must call Close.
func Dial(ctx context.Context, addr, dir string, opt Options) (*FS, error) {
	o := opt.Client
	o.V40, o.Minor, o.Callback, o.Callbacks = false, 2, nil, true
	o.MaxIO = cmp.Or(o.MaxIO, 1<<20)
	c, err := client.Dial(ctx, addr, o)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", addr, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	s := &session{ctx: ctx, client: c, rootPath: path.Join("/", dir), umask: 0o022}
	if opt.Umask != nil {
		s.umask = uint32(opt.Umask.Perm())
	}
	var renewer sync.WaitGroup
	s.close = sync.OnceValue(func() error {
		cancel()
		renewer.Wait()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		defer cancel()
		return c.Close(ctx)
	})
	var a client.Attrs
	if s.root, err = c.Walk(ctx, s.rootPath); err == nil {
		a, err = c.Getattr(ctx, s.root, proto.AttrType, proto.AttrLeaseTime, proto.AttrMaxwrite)
	}
	if err == nil && a.Type != proto.TypeDir {
		err = proto.ErrNotdir
	}
	if err != nil {
		_ = s.close()
		return nil, pathError("open", dir, err)
	}
	s.maxIO = min(o.MaxIO, cmp.Or(int(a.MaxWrite), o.MaxIO))
	renewer.Go(func() { s.renewLease(max(a.LeaseTime, time.Second) / 3) })
	return &FS{session: s}, nil
}

// renewLease keeps the opens and locks of an idle program from expiring.
func (s *session) renewLease(interval time.Duration) {
	for tick := time.Tick(interval); ; {
		select {
		case <-s.ctx.Done():
			return
		case <-tick:
			// If the lease is lost, the next use of an open file reports it.
			if r, err := s.client.Do(s.ctx, client.NewCompound()); err == nil {
				r.Release()
			}
		}
	}
}

// Close closes all files and disconnects. It affects every FS derived from the same Dial.
func (fs *FS) Close() error { return fs.close() }

// Chroot returns the tree at dir, which need not exist yet.
func (fs *FS) Chroot(dir string) (billy.Filesystem, error) {
	dir, err := clean(dir)
	if err != nil {
		return nil, err
	}
	return &FS{fs.session, append(slices.Clip(fs.chroots), dir)}, nil
}

// Root returns the path of the root on the server.
func (fs *FS) Root() string { return path.Join(fs.rootPath, path.Join(fs.chroots...)) }

// Join is path.Join.
func (*FS) Join(elem ...string) string { return path.Join(elem...) }
