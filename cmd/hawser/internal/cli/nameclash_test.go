package cli

import (
	"context"
	"net"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/nfsd/client"
)

// TestHealthNamesClientsWithOneName lets two addresses mount in turn with one name. Health must name
// both in one problem, with its remedy, and there must be one event about it.
func TestHealthNamesClientsWithOneName(t *testing.T) {
	d := newDrill(t, nil)
	d.form(1)
	n := d.nodes[0]
	for i := range byte(6) {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2+i%2)}}
		dial := func(ctx context.Context, addr string) (net.Conn, error) { return dialer.DialContext(ctx, "tcp", addr) }
		c, err := client.Dial(d.Context(), n.conf.Listen.NFS[0], client.Options{Owner: []byte("twin\n"), Dial: dial})
		d.must(err)
		c.Abort()
	}
	out, _, _ := run("health", "--config", n.Config())
	d.wantOutput(out, `WARNING: the clients 127.0.0.2 and 127.0.0.3 have the same name "twin\n"`)
	d.wantOutput(out, "nfs4_unique_id")
	if events := d.exec(n, "events"); strings.Count(events, "nfs4_unique_id") != 1 {
		t.Errorf("want one event about the clash, got:\n%s", events)
	}
}

// TestHealthNamesClonesBehindNAT lets two boots of one name mount in turn from one address.
func TestHealthNamesClonesBehindNAT(t *testing.T) {
	d := newDrill(t, nil)
	d.form(1)
	n := d.nodes[0]
	for _, boot := range []uint64{1, 2, 1} {
		c, err := client.Dial(d.Context(), n.conf.Listen.NFS[0], client.Options{Owner: []byte("twin"), Verifier: boot})
		d.must(err)
		c.Abort()
	}
	out, _, _ := run("health", "--config", n.Config())
	d.wantOutput(out, `WARNING: the clients behind 127.0.0.1 have the same name "twin"`)
}
