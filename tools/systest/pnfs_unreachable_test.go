package systest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A client that answers no probes, and whose packets to a data server are dropped, times out once.
func TestPNFSDroppedPackets(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startPNFS(t)
	c.on(1, "for f in a b c; do $work write $f $size 1; done")
	c.on(0, fmt.Sprintf(`dev=$(ip -o route get %[1]s | awk '{ print $3 }')
		ip rule add ipproto tcp sport 9 blackhole
		ip neigh replace %[1]s lladdr 02:00:00:00:09:09 dev $dev nud permanent
		cd /sys/module/nfs_layout_nfsv41_files/parameters; echo 60 >dataserver_timeo; echo 0 >dataserver_retrans; cd /mnt/nfs
		exec 4<b; $work verify a $size 1`, floating(3))+`
		attempts() { awk '$1 == "Tcp:" { n = $6 } END { print n }' /proc/net/snmp; }
		expect $(calls GETDEVICEINFO) -gt 0; before=$(attempts)
		$work verify b $size 1; $work verify c $size 1; $work write d $size 2
		expect $(attempts) = $before`)
	c.on(1, "before=$(direct 3 read); $work verify d $size 2; expect $(direct 3 read) -gt $before")
}

// With the default timeouts, a client that answers probes never waits for the data server.
func TestPNFSProbes(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	c := startPNFS(t)
	c.on(1, "$work write a $size 1")
	route := fmt.Sprintf(`server=%s; dev=$(ip -o route get $server | awk '{ print $3 }'); `, floating(3))
	t.Log(c.on(0, route+`ip neigh replace $server lladdr 02:00:00:00:09:09 dev $dev nud permanent
		before=$(direct 2 read); began=$(date +%s%3N); $work verify a $size 1; echo "read in $(($(date +%s%3N) - began)) ms"
		expect $(direct 2 read) -gt $before`))
	if out, _ := c.admin(c.server(floating(1)), "health"); !strings.Contains(out, "cannot reach the pNFS data server "+floating(3)) {
		t.Errorf("health does not name the data server:\n%s", out)
	}
	c.on(0, route+"ip neigh del $server dev $dev")
	c.waitHealthy(testtier.Guard)
	c.on(0, "before=$(direct 3 write); $work write b $size 2; expect $(direct 3 write) -gt $before")
}

// A client whose packets are rejected in the middle of a read does not wait for its timeout of six minutes.
func TestPNFSRejectedDuringIO(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startPNFS(t)
	c.on(1, "$work write a $size 1")
	t.Log(c.on(0, fmt.Sprintf(`exec 4<a; $work verify a $size 1; expect $(direct 3 read) -gt 0
		ip route add unreachable %s; echo 1 >/proc/sys/vm/drop_caches
		began=$(date +%%s); $work verify a $size 1; echo "read in $(($(date +%%s) - began)) s"`, floating(3))))
	if out, _ := c.admin(c.server(floating(1)), "health"); !strings.Contains(out, "cannot reach the pNFS data server "+floating(3)) {
		t.Errorf("health does not name the data server:\n%s", out)
	}
}
