package writer

import (
	"context"
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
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
