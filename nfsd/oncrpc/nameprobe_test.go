package oncrpc

import (
	"net"
	"testing"
	"testing/synctest"

	"github.com/hawserfs/hawser/internal/nfsprobe"
)

func wantName(t *testing.T, addr, want string) {
	t.Helper()
	nc := dialRaw(t, addr)
	if got, err := nfsprobe.Call(nc); got != want || err != nil {
		t.Errorf("the probe returns %q, %v, want %q", got, err, want)
	}
	_ = nc.Close()
	synctest.Wait()
}

// TestNameProbe probes a server whose request memory is exhausted, then one that is also out of connections, and then
// one that also has silent clients beyond that limit. Each probe must be answered, and must not be counted.
func TestNameProbe(t *testing.T) {
	simulate(t, func(t *testing.T) {
		s := newService()
		defer close(s.gate)
		srv, addr := serve(t, s, Config{MaxConns: 2, RequestMemory: 1, Name: func(net.Addr) string { return "n1" }})
		write(t, dialRaw(t, addr), record(callBody(1, testProg, 1, procWait)))
		synctest.Wait()
		wantName(t, addr, "n1")
		dialRaw(t, addr)
		synctest.Wait()
		wantName(t, addr, "n1")
		if st := srv.Stats(); st.Calls != 1 || st.Conns != 2 || st.Refused+st.Rejected+st.Closed != 0 {
			t.Errorf("the probes were counted: %+v", st)
		}
		client := dialRaw(t, addr)
		write(t, client, record(callBody(1, testProg, 1, procEcho)))
		wantClosed(t, client)
		if got := srv.Stats().Refused; got != 1 {
			t.Errorf("%d connections were refused, want 1", got)
		}
		for range 2 * maxSurplus {
			dialRaw(t, addr)
		}
		wantName(t, addr, "n1")
	})
}

// TestNameProbeOfOthers checks that a server without a name replies as to any call, that one which does not serve
// the address gives no reply, and that an ordinary first call of the probe's size is served.
func TestNameProbeOfOthers(t *testing.T) {
	simulate(t, func(t *testing.T) {
		_, addr := serve(t, newService(), Config{})
		wantName(t, addr, "")
		_, addr = serve(t, newService(), Config{Name: func(net.Addr) string { return "" }})
		if got, err := nfsprobe.Call(dialRaw(t, addr)); err == nil {
			t.Errorf("an address that is not served replies %q", got)
		}
		nc, call := dialRaw(t, addr), record(callBody(7, testProg, 1, procEcho, 1, 2, 3))
		write(t, nc, call)
		if reply := readRecord(t, nc); len(call) != nfsprobe.CallSize || reply[3] != 7 {
			t.Errorf("a call of %d bytes gets the reply %x", len(call), reply)
		}
	})
}
