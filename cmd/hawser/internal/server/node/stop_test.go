package node

import (
	"context"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

// TestStopWithoutMajority: a node that is left alone stops, although clients wait for what it
// can't commit. They are not answered: what they asked for may still be executed.
func TestStopWithoutMajority(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	x := startCluster(t, 3, nil)
	last := x.nodes[2]
	if _, err := x.nodes[0].CreateVolume(within(t), api.Volume{Name: "scratch", Consistency: "relaxed", Copies: 1}); err != nil {
		t.Fatal(err)
	}
	c := last.mount()
	var dir client.FH
	eventually(t, "the volume is served", func() (ok bool) {
		var err error
		dir, err = c.Walk(within(t), "scratch")
		return err == nil
	})
	if _, err := c.Mkdir(within(t), dir, "before", 0o755); err != nil { // what the next one has to know is known
		t.Fatal(err)
	}
	x.nodes[0].stop()
	x.nodes[1].stop()

	ctx, cancel := context.WithCancel(t.Context())
	answer := make(chan error, 1)
	calls := last.front.Stats().Calls
	go func() {
		_, err := c.Mkdir(ctx, dir, "after", 0o755)
		answer <- err
	}()
	eventually(t, "the call is there", func() bool { return last.front.Stats().Calls > calls })
	time.Sleep(time.Second)

	last.stop() // or the test times out, and shows what it waits for
	select {
	case err := <-answer:
		t.Errorf("the client was answered: %v", err)
	default:
	}
	cancel()
	<-answer
	_ = c.Abort()
}
