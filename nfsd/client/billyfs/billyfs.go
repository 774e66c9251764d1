// Package billyfs gives Go programs a directory of a Hawser cluster as a go-billy file
// system. It uses NFSv4.2 directly and needs no mount. A process without privileges
// needs an export with the option insecure.
//
// Nothing is cached. Each Write is durable when it returns, so wrap files in bufio for
// small reads and writes. As on a hard mount, calls wait through restarts and failovers.
//
// Paths continue across junctions into other pools, whose addresses the program must reach.
// A program follows a volume that moves, and the move waits for its locks unless it is forced. If the
// server has released a file's state, the file is opened again, unless it was locked: its reads and
// writes then fail with EIO until Unlock.
//
// Paths and symbolic links resolve within the root: absolute ones start there, and those
// that climb above it fail with billy.ErrCrossedBoundary. Other errors are those of
// package os, so os.IsNotExist works. Calls that create a name also create its parent
// directories. File systems and files are safe for concurrent use.
package billyfs

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	mathrand "math/rand/v2"
	"os"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/go-git/go-billy/v5"

	"github.com/hawserfs/hawser/internal/wait"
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
	servers  *serverSet
	root     *handle
	rootPath string
	umask    uint32
	maxIO    int
	appendMu sync.Mutex // makes finding the end of a file and writing there one step
	close    func() error

	renewEvery time.Duration
	tasks      sync.WaitGroup // end with ctx

	mu   sync.Mutex
	held map[*handle]struct{} // the root and the open files
}

// Dial connects to addr (host:port) and returns the directory dir, such as "/main".
// When ctx ends, all calls in progress and all later ones fail. The caller must call Close.
func Dial(ctx context.Context, addr, dir string, opt Options) (*FS, error) {
	o := opt.Client
	o.V40, o.Minor, o.Callback, o.Callbacks, o.Follows = false, 2, nil, true, true
	o.MaxIO = cmp.Or(o.MaxIO, 1<<20)
	o.Verifier = cmp.Or(o.Verifier, mathrand.Uint64()|1)
	if len(o.Owner) == 0 {
		o.Owner = fmt.Appendf(nil, "hawser client %d %s", os.Getpid(), rand.Text())
	}
	c, err := client.Dial(ctx, addr, o)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", addr, err)
	}
	ctx, cancel := context.WithCancel(ctx)
	s := &session{ctx: ctx, root: &handle{server: c}, rootPath: path.Join("/", dir), umask: 0o022, held: map[*handle]struct{}{}}
	s.servers = &serverSet{options: o, connected: s.keepUp, dialing: make(chan struct{}, 1), byAddr: map[string]*client.Client{addr: c}}
	if opt.Umask != nil {
		s.umask = uint32(opt.Umask.Perm())
	}
	s.close = sync.OnceValue(func() error {
		cancel()
		return s.disconnect()
	})
	if err := s.findRoot(c); err != nil {
		_ = s.close()
		return nil, pathError("open", dir, err)
	}
	return &FS{session: s}, nil
}

// findRoot reads the limits of the cluster from its server c, and resolves rootPath.
func (s *session) findRoot(c *client.Client) error {
	top, _, err := s.enter(c, "/", 0)
	if err != nil {
		return err
	}
	limits, err := s.getattr(top, proto.AttrLeaseTime, proto.AttrMaxwrite)
	if err != nil {
		return err
	}
	wanted := s.servers.options.MaxIO
	s.maxIO = min(wanted, cmp.Or(int(limits.MaxWrite), wanted))
	s.renewEvery = max(limits.LeaseTime, time.Second) / 3
	s.keepUp(c)
	root, a, err := s.enter(c, s.rootPath, 0)
	if err != nil {
		return err
	}
	if a.Type != proto.TypeDir {
		return proto.ErrNotdir
	}
	s.root = root
	s.hold(root)
	return nil
}

// keepUp keeps the opens and locks of an idle program at c's server. Following a volume can wait for
// another pool, so it must not delay the renewals of the lease.
func (s *session) keepUp(c *client.Client) {
	s.repeat(func() { s.followIdle(c) })
	s.repeat(func() {
		// If the lease is lost, the next use of an open file finds out.
		if r, err := c.Do(s.ctx, client.NewCompound()); err == nil {
			r.Release()
		}
	})
}

// repeat calls fn periodically until the session ends.
func (s *session) repeat(fn func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return
	}
	s.tasks.Go(func() {
		for wait.Sleep(s.ctx, s.renewEvery) {
			fn()
		}
	})
}

// disconnect closes the open files and the connections, after s.ctx has ended.
func (s *session) disconnect() (err error) {
	handles := s.heldHandles() // its lock also excludes a call of repeat that has found s.ctx alive
	s.tasks.Wait()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), closeTimeout)
	defer cancel()
	for _, h := range handles {
		if h == s.root {
			continue
		}
		if closeErr := s.closeFile(ctx, h); !released(closeErr) {
			err = cmp.Or(err, closeErr)
		}
	}
	main := s.root.current()
	return errors.Join(err, s.servers.close(ctx, main))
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
