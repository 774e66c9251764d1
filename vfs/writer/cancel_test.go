package writer

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/ioqueue"
)

// cancelingGroup cancels a request while its only command commits.
type cancelingGroup struct {
	machine *fsm.Machine
	cancel  func()
}

func (g cancelingGroup) Propose(_ context.Context, cmd []byte) (uint64, []byte, error) {
	g.cancel()
	return 1, g.machine.Apply([]cluster.Entry{{Index: 1, Term: 1, Command: cmd}})[0], nil
}

func TestCanceledRequestGetsNoNewSession(t *testing.T) {
	m, err := fsm.Open(fsm.Options{Dir: t.TempDir(), Core: volume.New()})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	ctx, cancel := context.WithCancel(t.Context())
	w := New(Config{
		Group: cancelingGroup{m, cancel}, Node: "n1", Base: t.Context(),
		Nonce: func() uint64 { return 1 }, Now: func() cluster.Time { return 1 },
	})
	if _, err := w.Session(ctx); !errors.Is(err, cluster.EAGAIN) || w.Current() == nil {
		t.Errorf("got %v, want EAGAIN and a session for later requests", err)
	}
}

// stalledGroup passes on each command, and answers none until released is closed.
type stalledGroup struct {
	commands chan []byte
	released chan struct{}
}

func (g stalledGroup) Propose(_ context.Context, cmd []byte) (uint64, []byte, error) {
	g.commands <- cmd
	<-g.released
	return 0, nil, cluster.ENOSPC
}

func TestAbandonedCommandKeepsItsLane(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := stalledGroup{make(chan []byte, 2), make(chan struct{})}
		defer close(g.released)
		s := newSession(&Config{Group: g, Base: t.Context(), Lanes: 2, Now: func() cluster.Time { return 1 }}, 1)
		for range 2 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if _, _, err := s.ProposeOrAbandon(ctx, volume.ReleaseUnlinked{}); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("got %v, want the context's error", err)
			}
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(g.commands) != 2 || !slices.Equal(s.seqs, []uint64{1, 1}) {
			t.Errorf("%d commands were sent with the sequence numbers %v, want one in each of two lanes", len(g.commands), s.seqs)
		}
	})
}

// steppedGroup passes on the user of each command, and answers once that is received.
type steppedGroup chan ioqueue.User

func (g steppedGroup) Propose(ctx context.Context, _ []byte) (uint64, []byte, error) {
	g <- ioqueue.UserOf(ctx)
	return 1, fsm.Result(cluster.OK), nil
}

func TestUsersTakeTurnsForLanes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := make(steppedGroup)
		s := newSession(&Config{Group: g, Base: t.Context(), Lanes: 1, Now: func() cluster.Time { return 1 }}, 1)
		busy, other := ioqueue.Client(1), ioqueue.Client(2)
		for _, u := range []ioqueue.User{busy, busy, busy, busy, other} {
			go func() { _, _, _ = s.Propose(ioqueue.WithUser(t.Context(), u), volume.ReleaseUnlinked{}) }()
			synctest.Wait()
		}
		got := []ioqueue.User{<-g, <-g, <-g, <-g, <-g}
		if want := []ioqueue.User{busy, busy, other, busy, busy}; !slices.Equal(got, want) {
			t.Errorf("the commands were sent for %v, want %v", got, want)
		}
	})
}
