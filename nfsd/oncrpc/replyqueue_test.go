package oncrpc

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hawserfs/hawser/nfsd/xdr"
)

// TestRepliesAreReserved has 50 machines ask for 16 large replies each, and read none. The replies that
// are made must fit Config.ReplyMemory, apart from one for each machine. Once the machines read or
// disconnect, every call must run and every reservation must end.
func TestRepliesAreReserved(t *testing.T) {
	simulate(t, func(t *testing.T) {
		const machines, depth, size, fit = 50, 16, 1 << 20, 64
		data, arrived := make([]byte, size), make(chan struct{})
		var made atomic.Int32
		read := HandlerFunc(func(call *Call, reply *xdr.Encoder) AcceptStat {
			<-arrived
			for range 2 { // as for a COMPOUND with two READs
				if err := call.ReserveReply(0, size); err != nil {
					t.Error(err)
				}
			}
			made.Add(1)
			reply.Ref(data, nil)
			return Success
		})
		programs := []Program{{Number: testProg, MinVersion: 1, MaxVersion: 1, Handler: read}}
		srv := NewServer(Config{Programs: programs, ReplyMemory: fit * size})
		defer srv.Close()
		var conns []net.Conn
		for host := range byte(machines) {
			nc := attachFrom(t, srv, host)
			conns = append(conns, nc)
			for range depth {
				if _, err := nc.Write(paddedCall(1, 0)); err != nil {
					t.Fatal(err)
				}
			}
		}
		synctest.Wait()
		close(arrived)
		synctest.Wait()
		if n, q := int(made.Load()), srv.ReplyQueue(); n < machines || n > fit+machines || q.Waiting != machines*depth-n {
			t.Errorf("%d replies were made, and the queues have %+v", n, q)
		}
		for _, nc := range conns[1:] {
			go func() { _, _ = io.Copy(io.Discard, nc) }()
		}
		synctest.Wait()
		if n := made.Load(); n <= (machines-1)*depth {
			t.Errorf("only %d replies were made while one connection is not read", n)
		}
		_ = conns[0].Close()
		synctest.Wait()
		if q := srv.ReplyQueue(); q.Admitted != machines*depth || q.Bytes != 0 {
			t.Errorf("afterwards the queues have %+v", q)
		}
	})
}
