package nfs3

import (
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/totals"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/vfs"
)

// TestCrowdedTotal has other clients of the user wait for a total. A request that needs the total must get JUKEBOX
// without a closed connection, and must succeed afterwards. Other requests must be served.
func TestCrowdedTotal(t *testing.T) {
	for option, others := range map[string]status{"total_bandwidth=64KiB": statusOK, "total_ops=1": errJukebox} {
		bubble.Run(t, option, func(t *testing.T) {
			r := newRig(t)
			f := r.create("f", 0o666)
			r.export(vfs.Root, "rw,no_root_squash,"+option)
			waiting := crowd(t, r)
			write := func() message { return r.write(f, 0, fileSync, strings.Repeat("x", 8<<10)) }
			start := time.Now()
			r.want(errJukebox, r.read(f))
			equal(t, "time of the refusal", time.Since(start), totals.RefusalDelay)
			r.want(errJukebox, write())
			r.want(others, r.message(procMkdir, r.root, "d", withMode(0o777)))
			waiting.Wait()
			start = time.Now()
			for range 9 {
				r.want(statusOK, write())
			}
			if got := time.Since(start); got < time.Second {
				t.Errorf("the writes took %v", got)
			}
		})
	}
}

// crowd has other clients of root fill the queues of the export's totals for 40 s. It needs a rate of one
// request and 64 KiB a second.
func crowd(t *testing.T, r *rig) *sync.WaitGroup {
	limiter := r.p.id.Exports.Client(netip.MustParseAddr("192.0.2.1")).Access().Grants[0].Limiter
	var waiting sync.WaitGroup
	for range 40 {
		if pause := limiter.Charge(0, 1, 64<<10); pause.NeedsTotals() {
			waiting.Go(func() { pause.AwaitTotals(t.Context()) })
		}
	}
	synctest.Wait()
	return &waiting
}

// TestCrowdedTotalAcceptsRetransmission repeats a MKDIR after a failover, at a front-end whose total is crowded.
// It must get its first result, and not lose its connection.
func TestCrowdedTotalAcceptsRetransmission(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.export(vfs.Root, "rw,no_root_squash,total_ops=1")
		mkdir := r.message(procMkdir, r.root, "d", noAttrs)
		r.want(statusOK, mkdir)
		r.failOver()
		waiting := crowd(t, r)
		r.want(statusOK, mkdir)
		waiting.Wait()
	})
}

// TestACLCallsGetNoJukebox calls GETACL and SETACL while a total is crowded, and while the volume has no quorum.
// Linux would pass JUKEBOX to the program, so the calls must wait for the total, and go unanswered without a quorum.
func TestACLCallsGetNoJukebox(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		f := r.create("f", 0o666)
		calls := func(uid uint32) []message {
			return []message{r.message(procGetACL, f, aclAccess), r.setACL(f, aclAccess, sharedACL(uid, 0o660), nil)}
		}
		r.export(vfs.Root, "rw,no_root_squash,total_ops=1")
		for _, m := range calls(1) {
			waiting := crowd(t, r)
			r.want(statusOK, m)
			waiting.Wait()
		}
		r.export(vfs.Root, "rw,no_root_squash")
		r.group.noQuorum.Store(true)
		for _, m := range calls(2) {
			equal(t, "RPC status of "+procedures[m.proc].name, r.send(m).stat, oncrpc.SystemErr)
		}
	})
}
