package systest

import (
	"fmt"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A client whose packets to a data server are dropped times out once.
func TestPNFSDroppedPackets(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startPNFS(t)
	c.on(1, "for f in a b c; do $work write $f $size 1; done")
	c.on(0, fmt.Sprintf(`dev=$(ip -o route get %[1]s | awk '{ print $3 }')
		ip neigh replace %[1]s lladdr 02:00:00:00:09:09 dev $dev nud permanent
		cd /sys/module/nfs_layout_nfsv41_files/parameters; echo 60 >dataserver_timeo; echo 0 >dataserver_retrans; cd /mnt/nfs
		exec 4<b; $work verify a $size 1`, floating(3))+`
		attempts() { awk '$1 == "Tcp:" { n = $6 } END { print n }' /proc/net/snmp; }
		expect $(calls GETDEVICEINFO) -gt 0; before=$(attempts)
		$work verify b $size 1; $work verify c $size 1; $work write d $size 2
		expect $(attempts) = $before`)
	c.on(1, "before=$(direct 3 read); $work verify d $size 2; expect $(direct 3 read) -gt $before")
}
