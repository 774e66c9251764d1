package systest

import (
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// The NFSv3 mount command that `hawser dev` prints works on a machine without a portmapper.
func TestDevMountsWithNFSv3(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	k := startNodes(t, 0, 1, "").client(1, "1G")
	k.run(2*testtier.Guard, `cd /tmp; trap 'cat out' EXIT
		/mnt/host`+hawser+` dev --nodes 1 >out 2>&1 & dev=$!
		until grep -qs vers=3 out; do kill -0 $dev; sleep 0.5; done
		mount="$(grep vers=3 out)/nfs"
		$mount; flock /mnt/nfs/f echo hello >/mnt/nfs/f; umount /mnt/nfs
		$mount; grep '/mnt/nfs nfs .*vers=3' /proc/mounts; test $(cat /mnt/nfs/f) = hello; umount /mnt/nfs
		kill $dev; wait $dev`)
}
