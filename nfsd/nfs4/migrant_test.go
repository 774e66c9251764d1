package nfs4

import (
	"encoding/binary"
	"testing"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// TestOldClientShowsItsTransport checks that the record of a client from before release 0.4 promises to
// follow a volume only after a request without TLS, also if the first attempt to store it fails.
func TestOldClientShowsItsTransport(t *testing.T) {
	portTest(t, func(t *testing.T, x *exportRig, read []op) {
		check := func(when string, c *exportClient, want bool) {
			t.Helper()
			record := vfs.ClientRecord{ID: c.s.clientID, Record: x.reg.records[c.s.clientID]}
			if _, follows := state.MigrantOf(record); follows != want {
				t.Errorf("%s, the record says that the client follows: %v", when, follows)
			}
		}
		check("after a mount", x.a, true)
		plain, encrypted := x.client(3, 700), x.client(4, 700)
		for _, c := range []*exportClient{plain, encrypted} {
			const transportBits = 3 << 10
			record := x.reg.records[c.s.clientID]
			binary.BigEndian.PutUint32(record, binary.BigEndian.Uint32(record)&^transportBits)
		}
		check("without a transport", plain, false)

		x.failover()
		encrypted.transport = oncrpc.TransportTLS
		encrypted.want(proto.OK, read...)
		check("after a request with TLS", encrypted, false)
		encrypted.transport = oncrpc.TransportNone
		encrypted.want(proto.OK, read...)
		check("after requests of both kinds", encrypted, false)

		x.reg.fail.Store(true)
		plain.want(proto.OK, read...)
		x.r.p.Tick(t.Context(), x.r.p.cfg.Now())
		x.reg.fail.Store(false)
		x.r.p.Tick(t.Context(), x.r.p.cfg.Now())
		check("after a request without TLS", plain, true)
	})
}
