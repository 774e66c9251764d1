package nfs4

import (
	"bytes"
	"context"
	"iter"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/memfs"
)

// A sessionsFS lists the sessions that have called Create, until they are dropped.
type sessionsFS struct {
	*memfs.FS
	vfs.ResultFS // nil, because NFSv4 calls only Sessions

	mu       sync.Mutex
	sessions map[[16]byte]bool
}

func (s *sessionsFS) Create(r *vfs.Request, dir vfs.File, name string, a vfs.CreateArgs) (vfs.Created, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sessions[r.NextCall().Session] = true
	return s.FS.Create(r, dir, name, a)
}

func (s *sessionsFS) DropSessions(ctx context.Context, ids [][16]byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range ids {
		delete(s.sessions, id)
	}
	return s.FS.DropSessions(ctx, ids)
}

func (s *sessionsFS) Sessions(prefix []byte) iter.Seq[[16]byte] {
	found := s.stored()
	maps.DeleteFunc(found, func(id [16]byte, _ bool) bool { return !bytes.HasPrefix(id[:], prefix) })
	return maps.Keys(found)
}

func (s *sessionsFS) stored() map[[16]byte]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.sessions)
}

// TestStoredResults40 creates directories over two connections of one host, at a server without NFSv3. The connections
// must share a session only while older nodes expect that, and their results must be deleted after some idle hours.
func TestStoredResults40(t *testing.T) {
	for _, x := range []struct {
		name     string
		level    cluster.Level
		sessions int
	}{{"by host", cluster.Level7, 1}, {"by connection", cluster.Level8, 2}} {
		bubble.Run(t, x.name, func(t *testing.T) {
			fs := &sessionsFS{FS: memfs.New(memfs.Options{}), sessions: map[[16]byte]bool{}}
			r := newRig(t, func(c *Config) {
				c.FS = fs
				c.Level = func() cluster.Level { return x.level }
			})
			go r.p.Run(t.Context())
			storedAfter := func(d time.Duration) int {
				r.advance(d)
				time.Sleep(10 * time.Minute) // for the timers of Run, which do not follow the rig's clock
				return len(fs.stored())
			}
			for _, name := range []string{"a", "b"} {
				w, _ := r.dialPort(0)
				w.do40(append(lookupMain(), mkdirOp(name))...).is(proto.OK)
			}
			if got := storedAfter(time.Hour); got != x.sessions {
				t.Errorf("%d sessions have results after an hour, want %d", got, x.sessions)
			}
			if got := storedAfter(time.Hour); got != 0 {
				t.Errorf("%d sessions have results after two hours", got)
			}
		})
	}
}
