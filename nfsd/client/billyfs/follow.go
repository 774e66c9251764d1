package billyfs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// maxReferrals bounds the referrals of one lookup. Two pools can briefly refer to each other during a move.
const maxReferrals = 40

// retryBackoff spaces the attempts at a call. Each call uses a copy.
var retryBackoff = wait.Backoff{First: 5 * time.Millisecond, Max: time.Second}

// An fsid identifies a volume in all pools.
type fsid struct{ major, minor uint64 }

func fsidOf(a *client.Attrs) fsid { return fsid{a.FSIDMajor, a.FSIDMinor} }

// A handle is a file and the server that has it. File handles stay valid when their volume moves.
type handle struct {
	fh     client.FH
	volume fsid

	mu     sync.Mutex
	server *client.Client
	open   *client.File // nil unless the handle belongs to an open file
	left   bool         // open belongs to a server that the volume has left
}

func (h *handle) current() *client.Client {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.server
}

func (h *handle) openFile() *client.File {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.open
}

// errLeftBehind is the error of an open file whose volume has moved, which releases all opens and locks.
var errLeftBehind = fmt.Errorf("the volume has moved: %w", proto.ErrBadStateid)

// withOpen returns a function for session.call that passes the open file of h to fn.
func (h *handle) withOpen(fn func(*client.File) error) func(*client.Client) error {
	return func(*client.Client) error {
		h.mu.Lock()
		open, left := h.open, h.left
		h.mu.Unlock()
		if left {
			return errLeftBehind
		}
		return fn(open)
	}
}

// move makes to the server of h, unless another call has moved h away from the server from.
func (h *handle) move(from, to *client.Client) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.server != from {
		return
	}
	h.server = to
	if h.open != nil {
		h.open.Forget()
		h.left = true
	}
}

// call runs fn with the server of h, and repeats it while that server delays it or refers it to another.
func (s *session) call(h *handle, fn func(*client.Client) error) error {
	return s.callUntil(s.ctx, h, fn)
}

// callUntil is call with another context than the session's.
func (s *session) callUntil(ctx context.Context, h *handle, fn func(*client.Client) error) error {
	for backoff := retryBackoff; ; {
		c := h.current()
		err := fn(c)
		absent := errors.Is(err, proto.ErrMoved)
		if !absent && !delayed(err) {
			return err
		}
		moved, followErr := s.follow(ctx, h, c)
		switch {
		case followErr != nil && !delayed(followErr) && (absent || moved):
			return followErr
		case !absent && !moved && s.servers.options.NoRetry:
			return err
		case !backoff.Sleep(ctx):
			return ctx.Err()
		}
	}
}

func delayed(err error) bool { return errors.Is(err, proto.ErrDelay) || errors.Is(err, proto.ErrGrace) }

// follow asks c whether the volume of h has moved, and if so moves h to a server of the new pool
// that answers.
func (s *session) follow(ctx context.Context, h *handle, c *client.Client) (moved bool, err error) {
	if h.fh == nil {
		return false, nil
	}
	a, err := c.Getattr(ctx, h.fh, proto.AttrFSLocations)
	addrs := a.FSLocations.Addrs()
	if err != nil || len(addrs) == 0 {
		return false, err
	}
	to, err := s.servers.connect(ctx, addrs)
	if to != nil {
		h.move(c, to)
	}
	return true, err
}

// lookup returns an entry of dir. If that is the root of a volume in another pool, it goes there.
func (s *session) lookup(dir *handle, name string, referrals int) (h *handle, a client.Attrs, err error) {
	var target *client.Client
	err = s.call(dir, func(c *client.Client) (err error) {
		h = &handle{server: c}
		h.fh, a, err = c.Lookup(s.ctx, dir.fh, name)
		if op, ok := errors.AsType[*client.OpError](err); !ok || op.Op != proto.OpGetfh || op.Status != proto.ErrMoved {
			return err
		}
		if a, err = c.Locate(s.ctx, dir.fh, name); err != nil {
			return err
		}
		if fsidOf(&a) == dir.volume {
			return proto.ErrMoved // dir itself has moved during the request
		}
		if target, err = s.servers.connect(s.ctx, a.FSLocations.Addrs()); target == nil && err == nil {
			return proto.ErrDelay // the volume has just arrived here, or its pool does not answer
		}
		return err
	})
	switch {
	case err != nil:
		return nil, a, err
	case target == nil:
		h.volume = fsidOf(&a)
		return h, a, nil
	case referrals == maxReferrals:
		return nil, a, syscall.ELOOP
	case referrals > 0 && !wait.Sleep(s.ctx, retryBackoff.Delay(referrals)):
		return nil, a, s.ctx.Err()
	}
	return s.enter(target, a.FSLocations.Locations[0].Path, referrals+1)
}

// enter returns the file at a path from the root of a server. It follows no symbolic link.
func (s *session) enter(c *client.Client, path string, referrals int) (h *handle, a client.Attrs, err error) {
	h = &handle{server: c}
	err = s.call(h, func(c *client.Client) error {
		fh, err := c.Root(s.ctx)
		if err == nil {
			h.fh = fh
			a, err = c.Getattr(s.ctx, fh)
		}
		return err
	})
	h.volume = fsidOf(&a)
	for name := range strings.SplitSeq(path, "/") {
		if err == nil && name != "" {
			h, a, err = s.lookup(h, name, referrals)
		}
	}
	return h, a, err
}

// hold makes h follow its volume even while the program is idle, until release.
func (s *session) hold(h *handle) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.held[h] = struct{}{}
}

func (s *session) release(h *handle) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.held, h)
}

func (s *session) heldHandles() []*handle {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.held))
}

// followIdle moves the held handles of c whose volumes have left it. Otherwise an idle program
// would hang when the old pool is shut down.
func (s *session) followIdle(c *client.Client) {
	present := map[fsid]bool{}
	for _, h := range s.heldHandles() {
		if h.current() == c && !present[h.volume] {
			moved, err := s.follow(s.ctx, h, c)
			present[h.volume] = !moved && err == nil
		}
	}
}
