package peer

import (
	"errors"
	"net"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// The first release sends zero in place of a level.
func TestRequireLevel(t *testing.T) {
	for _, c := range []struct {
		required, peer cluster.Level
		want           helloStatus
	}{
		{cluster.Level1, 0, helloOK},
		{cluster.Level2, 0, helloVersionUnknown},
		{cluster.Level2, cluster.Level2, helloOK},
		{cluster.Level2, cluster.NewestLevel + 1, helloOK},
	} {
		e, err := Listen(Config{Self: "n1", Listen: "127.0.0.1:0", DialTimeout: testtier.Guard})
		if err != nil {
			t.Fatal(err)
		}
		e.RequireLevel(c.required)
		h := hello{version: helloVersion, use: useCalls, node: "n2", level: c.peer}
		if got := e.answer(&h, true).status; got != c.want {
			t.Errorf("%+v: accepting: got %v", c, got)
		}
		local, remote := net.Pipe()
		go func() {
			_, _ = readHello(remote)
			h.use = useAnswer
			_, _ = remote.Write(h.append(nil))
		}()
		if _, err := e.greet(local, useStream, 0); errors.Is(err, cluster.EVERSION) != (c.want != helloOK) {
			t.Errorf("%+v: dialing: got %v", c, err)
		}
		if err := errors.Join(local.Close(), e.Close()); err != nil {
			t.Error(err)
		}
	}
}
