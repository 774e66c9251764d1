package systest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestDisasterDrill backs nodes 1 and 2 up to MinIO, loses them, and restores on nodes 3 and 4 with only the
// bucket, its credentials and the key. A client of each new node finds the files, the quota and the exports.
func TestDisasterDrill(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startNodes(t, 4, 2, nodeConfig)
	hawser := func(i int, args string) string {
		t.Helper()
		return c.must(i, strings.Fields(args)...)
	}
	form := func(first int) {
		hawser(first, "cluster init --insecure --copies 2")
		hawser(first+1, "cluster join "+c.lab.HostAddr(first)+":7420")
		c.waitOutput(first, "all is well", "status")
	}
	mount := func(node int, version, path string) string {
		return fmt.Sprintf("mount -t nfs -o vers=%s,actimeo=0,retry=0 %s:%s /mnt/nfs", version, c.lab.HostAddr(node), path)
	}
	const describe = "\ncd /mnt/nfs; md5sum home/alice/notes data/shard; stat -c '%n %a %u %s %y' home/alice home/alice/notes data/shard\n"

	form(1)
	s3, key := c.addRemote(), c.addKey("vault")
	hawser(1, "backup create / lake:site --every 1h --key vault")
	hawser(1, "volume create data --copies 2")
	hawser(1, "volume create private --copies 2")
	first, second := c.client(1, "256M"), c.client(2, "256M")
	first.run(testtier.Guard, mount(1, "4.2", "/main")+"; mkdir -p /mnt/nfs/home/alice /mnt/nfs/data; umount /mnt/nfs")
	hawser(1, "junction add /main/data data")
	hawser(1, "quota set /main/home/alice --size 1MiB")
	want := first.run(testtier.Guard, mount(2, "4.2", "/main")+`; cd /mnt/nfs
		echo telling-content >home/alice/notes; chown -R 1000 home/alice; head -c 3000000 /dev/urandom >data/shard`+describe+"cd /; umount -R /mnt/nfs")
	hawser(1, "export add /main *(rw,no_root_squash)")
	hawser(1, "export set /main/data *(ro,no_root_squash)")
	hawser(1, "export remove /")
	hawser(2, "backup create / lake:site")
	s3.wantNowhere([]string{"telling-content", "alice", "no_root_squash"}, nil)
	c.killAll(1, 2)

	form(3)
	c.must(3, "remote", "add", "rescue", "s3://"+s3.Bucket, "--endpoint", s3.Endpoint, "--credentials-file", s3.CredentialsFile)
	hawser(3, "key add vault "+key)
	t.Log(hawser(4, "backup restore rescue:site /"))
	nodeOf := map[*client]int{first: 3, second: 4}
	for k, node := range nodeOf {
		if got := k.run(testtier.Guard, mount(node, "4.2", "/main")+describe); got != want {
			t.Errorf("node %d has\n%s\nwant\n%s", node, got, want)
		}
	}
	for k, node := range nodeOf {
		k.run(testtier.Guard, refused+fmt.Sprintf(`cd /mnt/nfs; echo new >home/from-%d
			refused 'quota exceeded' dd if=/dev/urandom of=home/alice/large bs=1M count=4 conv=fsync; rm home/alice/large
			refused Read-only touch data/new
			mkdir -p /tmp/private; refused 'denied\|No such' mount -t nfs -o vers=3,nolock,retry=0 %s:/private /tmp/private`, node, c.lab.HostAddr(node)))
	}
	first.run(testtier.Guard, "test $(cat /mnt/nfs/home/from-4) = new")
	hawser(3, "backup create / rescue:site-2 --every 1h --key vault")
	c.waitOutput(3, "all is well", "status")
}
