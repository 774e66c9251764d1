package peer

import (
	"context"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
)

// TestUnusedConnectionIsClosed checks that a connection outlasts a call that is longer than the limit,
// closes after it, and is dialed again. Only a connection that is lost counts as a failure.
func TestUnusedConnectionIsClosed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		network := new(memnet.Network)
		a, b := listenOn(t, network, "a", nil), listenOn(t, network, "b", nil)
		b.Handle(ServiceMember, func(context.Context, *Request) (Reply, error) {
			time.Sleep(time.Minute)
			return Reply{}, nil
		})
		addr := b.Addr().String()
		expect := func(conns int, failed bool) {
			t.Helper()
			if got, gotFailed := len(a.liveConns()), a.Failed()[addr]; got != conns || gotFailed != failed {
				t.Fatalf("%d connections are open, and failed is %v; want %d and %v", got, gotFailed, conns, failed)
			}
		}
		call := func() {
			t.Helper()
			must(a.Call(t.Context(), addr, ServiceMember, 0, nil)).Release()
		}
		call()
		time.Sleep(time.Minute)
		expect(1, false)

		call() // otherwise a tick could retire the connection just as the next call takes it
		a.CloseUnused(10 * time.Second)
		call()
		time.Sleep(5 * time.Second)
		expect(1, false)
		time.Sleep(10 * time.Second)
		expect(0, false)

		call()
		_ = b.Close()
		time.Sleep(time.Second)
		expect(0, true)
		if a.Ping(t.Context(), addr) == nil {
			t.Fatal("a closed endpoint answers")
		}
		expect(0, true)
	})
}
