package backend

import (
	"encoding/binary"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// TestPanicIsAProblem calls an RPC handler that panics. Health must warn from then on, for problem.PanicShownFor.
func TestPanicIsAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const program = 400000
		broken := oncrpc.HandlerFunc(func(*oncrpc.Call, *xdr.Encoder) oncrpc.AcceptStat { panic("a bug") })
		server := oncrpc.NewServer(oncrpc.Config{Programs: []oncrpc.Program{{Number: program, UDP: true, Handler: broken}}})
		defer server.Close()
		want := func(when string, reported bool) {
			t.Helper()
			if list := requestProblems("n1", server.Stats()); list.Has(problem.RequestPanicked) != reported {
				t.Errorf("%s, the problems are %v", when, list)
			}
		}
		want("before the panic", false)
		// This is a call of procedure 0 of version 0, with AUTH_NONE.
		call, err := binary.Append(nil, binary.BigEndian, [10]uint32{0: 1, 2: 2, 3: program})
		if err != nil {
			t.Fatal(err)
		}
		addr := netip.MustParseAddrPort("127.0.0.1:2049")
		server.ServeDatagram(call, addr, addr)
		time.Sleep(problem.PanicShownFor - time.Second)
		want("after the panic", true)
		time.Sleep(time.Second)
		want("long after the panic", false)
	})
}
