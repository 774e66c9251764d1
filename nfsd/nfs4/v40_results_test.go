package nfs4

import (
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestStoredResults40 creates directories over two connections of one host, at a server without NFSv3. Each connection
// must have a session of its own, and their results must be deleted after some idle hours.
func TestStoredResults40(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t, nil)
		go r.p.Run(t.Context())
		storedAfter := func(d time.Duration) int {
			r.advance(d)
			time.Sleep(10 * time.Minute) // for the timers of Run, which do not follow the rig's clock
			return len(slices.Collect(r.fs.Sessions(nil)))
		}
		for _, name := range []string{"a", "b"} {
			w, _ := r.dialPort(0)
			w.do40(append(lookupMain(), mkdirOp(name))...).is(proto.OK)
		}
		if got := storedAfter(time.Hour); got != 2 {
			t.Errorf("%d sessions have results after an hour, want 2", got)
		}
		if got := storedAfter(time.Hour); got != 0 {
			t.Errorf("%d sessions have results after two hours", got)
		}
	})
}
