package shared

import (
	"net/netip"
	"testing"

	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/nfsd/internal/fence"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs/memfs"
)

// TestPanicNeedsLeaseToReply lets a request panic, as after a read of a corrupt replica. If the node has
// given up its serving lease by then, the client must get no error, so that it retries at the next node.
func TestPanicNeedsLeaseToReply(t *testing.T) {
	for _, leased := range []bool{true, false} {
		valid := true
		id := &Identity{FS: memfs.New(memfs.Options{}), Gate: new(fence.Gate), Valid: func() bool { return valid }}
		id.Gate.Init()
		handler := oncrpc.HandlerFunc(func(call *oncrpc.Call, _ *xdr.Encoder) oncrpc.AcceptStat {
			return id.Serve(call, func() (oncrpc.AcceptStat, exports.Pause) {
				valid = leased
				panic("a corrupt record")
			})
		})
		server := oncrpc.NewServer(oncrpc.Config{Programs: []oncrpc.Program{{Number: 1, UDP: true, Handler: handler}}})
		addr := netip.MustParseAddrPort("127.0.0.1:2049")
		reply := server.ServeDatagram((&oncrpc.Request{Program: 1}).Marshal(), addr, addr)
		if replied := reply != nil; replied != leased || server.Stats().Panics != 1 {
			t.Errorf("leased: %v, replied: %v, %d panics", leased, replied, server.Stats().Panics)
		}
		server.Close()
	}
}
