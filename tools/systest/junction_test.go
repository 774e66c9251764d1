package systest

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// refused defines a shell function that expects a command to fail: refused MESSAGE COMMAND...
const refused = `
	refused() {
		message=$1; shift
		if LC_ALL=C "$@" 2>/tmp/why; then echo "not refused: $*"; exit 1; fi
		grep -q "$message" /tmp/why || { cat /tmp/why; exit 1; }
	}
`

// startInPools starts a cluster with one node for each name, which is that node's pool.
func startInPools(t *testing.T, clients int, config string, pools ...string) *testCluster {
	t.Helper()
	c := startNodes(t, len(pools), clients, config, func(dir string) {
		withEnv(t, "HAWSER_NODE_POOL="+pools[0])(dir)
		pools = pools[1:]
	})
	c.formPools()
	return c
}

// formPools makes a cluster of nodes that have their pools in their settings.
func (c *testCluster) formPools() {
	c.t.Helper()
	c.initOpen()
	for i := 2; i <= len(c.nodes); i++ {
		c.must(i, "cluster", "join", c.lab.HostAddr(1)+":7420")
	}
	for _, n := range c.nodes {
		c.wait(testtier.Guard, "the node to be healthy", func() error {
			_, err := n.Healthy()
			return err
		})
	}
}

// logged reports whether a node has logged a line that contains text.
func (c *testCluster) logged(i int, text string) bool {
	log, err := os.ReadFile(c.path(i, "log"))
	return err == nil && strings.Contains(string(log), text)
}

// TestJunctions has the pool a with node 1, and the pool b with nodes 2 to 4. The path
// /main/sets/far/back/near goes from a to b, back to a, and through a junction within a.
func TestJunctions(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	c := startInPools(t, 2, strings.Replace(nodeConfig, "listen: {", `listen: {metrics: "%[3]s:9420", `, 1), "a", "b", "b", "b")
	for i := range 2 {
		c.must(1, "address", "add", floating(i)+"/24", "--pool", "b")
		c.server(floating(i))
	}
	for _, v := range [][2]string{{"far", "b"}, {"back", "a"}, {"near", "a"}, {"deep", "b"}} {
		c.must(1, "volume", "create", v[0], "--pool", v[1])
	}
	k := c.client(1, "256M")
	// The client has cached each empty directory when its junction is added.
	k.run(testtier.Guard, "mount -t nfs4 -o actimeo=0 "+c.lab.HostAddr(1)+":/main /mnt/nfs; mkdir /mnt/nfs/sets")
	dir := "/sets"
	for i, name := range []string{"far", "back", "near", "deep"} {
		dir += "/" + name
		k.run(testtier.Guard, fmt.Sprintf("mkdir /mnt/nfs%[1]s; cd /mnt/nfs%[1]s", dir))
		c.must(1+i, "junction", "add", "/main"+dir, name)
		k.run(testtier.Guard, fmt.Sprintf("echo %s >/mnt/nfs%s/name", name, dir))
	}
	k.run(testtier.Guard, "umount -R /mnt/nfs")
	if out := c.must(1, "snapshot", "create", "main", "s"); !strings.Contains(out, "/deep: created") {
		t.Errorf("snapshot create omits a junction: %s", out)
	}

	for _, vers := range testtier.Slice(t, 1, []string{"4.0", "4.1", "4.2"}) {
		t.Run(vers, func(t *testing.T) { testCrossing(k.of(t), vers) })
	}
	t.Run("3", func(t *testing.T) { testCrossingV3(k.of(t)) })
	t.Run("quota", func(t *testing.T) { testQuotaInJunction(k.of(t)) })
	t.Run("pNFS", func(t *testing.T) { testPNFSInPool(k.of(t)) })
	t.Run("failover", func(t *testing.T) { testReferredLock(k.of(t), c.client(2, "256M").of(t)) })
}

func testCrossing(k *client, vers string) {
	mount := fmt.Sprintf("mount -t nfs4 -o vers=%s %s:", vers, k.c.lab.HostAddr(1))
	k.run(testtier.Guard, mount+`/ /mnt/nfs; set -x; cd /mnt/nfs
		ls -l . main/sets
		cd main/sets/far/back/near/deep
		test "$(cat name ../name ../../name ../../../name | xargs)" = "deep near back far"
		cd -P ../../../..; test "$PWD" = /mnt/nfs/main/sets
		test "$(find . -name name | wc -l)" = 4
		grep ' /mnt/nfs/main/sets/far .*vers=`+vers+`,.*,addr=10.77.0.5[01]' /proc/mounts`)
	k.run(testtier.Guard, "cd /mnt/nfs/main/sets"+refused+`
		echo x >f; refused cross-device ln f far/f; refused cross-device ln far/back/name far/back/near/f
		mv f far/f; rm far/f; refused 'not permitted' mv ../sets ../moved
		cd /; umount -R /mnt/nfs`)
	// The junction to deep has two paths on node 1, and the first mount also follows two referrals.
	k.run(testtier.Guard, mount+`/far/back /mnt/nfs; test $(cat /mnt/nfs/near/deep/name) = deep; umount -R /mnt/nfs
		`+mount+`/near /mnt/nfs; test $(cat /mnt/nfs/deep/name) = deep; umount -R /mnt/nfs
		if dmesg | grep 'NFS.*error'; then exit 1; fi`)
}

// testCrossingV3 checks that NFSv3 crosses the junctions within a pool, and is told where the others lead.
func testCrossingV3(k *client) {
	const v3 = `v3() { mount -t nfs -o vers=3,nolock,retry=0 "$1" /mnt/nfs; }` + refused
	k.run(testtier.Guard, v3+fmt.Sprintf(`refused 'access denied' v3 %[1]s:/main/sets/far
		v3 %[1]s:/main; test "$(ls /mnt/nfs/sets)" = far; refused 'Permission denied' cat /mnt/nfs/sets/far/name; umount /mnt/nfs`, k.c.lab.HostAddr(1)))
	k.run(testtier.Guard, v3+fmt.Sprintf(`v3 %s:/back; test $(cat /mnt/nfs/near/name) = near; umount -R /mnt/nfs
		v3 %s:/main/sets/far; test $(cat /mnt/nfs/name) = far; umount /mnt/nfs`, k.c.lab.HostAddr(1), floating(0)))
	// The first find meets a junction that nothing has entered. The volume is also mounted by its name.
	k.run(testtier.Guard, startStatd+fmt.Sprintf(`mkdir /tmp/near; mount -t nfs -o vers=3 %[1]s:/near /tmp/near
		mount -t nfs -o vers=3,actimeo=0 %[1]s:/back /mnt/nfs; cd /mnt/nfs
		test "$(find . -name deep -prune -o -name name -print | sort | xargs)" = './name ./near/name'
		mkdir near/d; cd near/d; ls /tmp/near/d; test $(/bin/pwd -P) = /mnt/nfs/near/d
		exec 3>f; flock 3; if flock -n /tmp/near/d/f true; then echo locked twice; exit 1; fi
		exec 3>&-; cd /; rm -r /mnt/nfs/near/d; umount -R /mnt/nfs /tmp/near
		if dmesg | grep 'fileid changed'; then exit 1; fi`, k.c.lab.HostAddr(1)))
	right := floating(0) + ":/far"
	if out := k.c.must(1, "export", "check", "10.77.0.101", "/main/sets/far"); !strings.Contains(out, right) || !k.c.logged(1, right) {
		k.t.Errorf("the log or `export check` does not name %s:\n%s", right, out)
	}
}

// testQuotaInJunction runs quota(1) on the mounts that Linux makes for a referral and for a junction.
func testQuotaInJunction(k *client) {
	for volume, files := range map[string]string{"/far": "11", "/back": "22", "/near": "33"} {
		k.c.must(1, "quota", "set", volume, "--user", "1001", "--files", files)
	}
	// The result has the limit on files of each mount, in order.
	limits := func(mount, dir string) string {
		return k.run(testtier.Guard, fmt.Sprintf(`mount -t nfs -o %s /mnt/nfs; cat /mnt/nfs/%s/name >/dev/null
			quota -vw -u 1001 | awk '/:\// { print $7 }' | xargs; umount -R /mnt/nfs`, mount, dir))
	}
	host := k.c.lab.HostAddr(1)
	got := limits("vers=4.2 "+host+":/main", "sets/far/back/near") + limits("vers=3,nolock "+host+":/main/sets/far/back", "near")
	if want := "11 22 33 22 33"; strings.Join(strings.Fields(got), " ") != want {
		k.t.Errorf("quota shows the limits %q, want %q", got, want)
	}
}

// testPNFSInPool checks that a referred client inherits the option pnfs, and that its layouts name
// the addresses of the pool b, but not that of the pool a.
func testPNFSInPool(k *client) {
	c := k.c
	c.must(1, "address", "add", floating(2)+"/24", "--pool", "a")
	c.server(floating(2))
	for i := range 2 {
		if c.server(floating(i)) != 2+i {
			c.must(1, "address", "move", floating(i), fmt.Sprint("n", 2+i))
		}
	}
	c.must(1, "export", "add", "/main/sets", "*(rw,no_root_squash,pnfs)")
	defer c.must(1, "export", "remove", "/main/sets")
	k.run(testtier.Guard, fmt.Sprintf("mount -t nfs4 -o vers=4.2 %s:/main /mnt/nfs\n%ssize=%d", c.lab.HostAddr(1), pnfsPrelude, pnfsSize)+`
		head -c $size /dev/urandom >/tmp/data; dd if=/tmp/data of=sets/far/large bs=1M conv=fsync
		echo 1 >/proc/sys/vm/drop_caches; cmp /tmp/data sets/far/large; rm /tmp/data sets/far/large
		for n in 2 3; do expect $(direct $n read) -gt 0; expect $(direct $n write) -gt 0; done
		expect $(direct 1 refused) = 0; expect $(direct 1 write) = 0
		cd /; umount -R /mnt/nfs`)
}

// testReferredLock kills the node to which a client with a lock and an open file was referred.
func testReferredLock(k, other *client) {
	c := k.c
	mount := "mount -t nfs4 " + c.lab.HostAddr(1) + ":/main /mnt/nfs; cd /mnt/nfs/sets/far\n"
	holder := k.start(5*testtier.Guard, mount+`exec 3>>locked; flock 3; echo before >&3; sync locked
		sed -n 's|.* /mnt/nfs/sets/far .*,addr=\([0-9.]*\).*|\1|p' /proc/mounts >/tmp/found; mv /tmp/found /tmp/address
		until test -e /tmp/killed; do sleep 1; done; echo after >&3; sync locked; : >/tmp/written
		until test -e /tmp/release; do sleep 1; done
		if dmesg | grep -i 'lost.*lock'; then exit 1; fi`)
	address := k.run(testtier.Guard, "until test -e /tmp/address; do sleep 1; done; cat /tmp/address")
	c.kill(c.server(strings.TrimSpace(address)))
	k.run(testtier.Guard, ": >/tmp/killed; until test -e /tmp/written; do sleep 1; done")
	other.run(testtier.Guard, mount+`if flock -n locked true; then echo the lock is lost; exit 1; fi; cat locked; test "$(xargs <locked)" = "before after"`)
	k.run(testtier.Guard, ": >/tmp/release")
	if _, err := holder(); err != nil {
		k.t.Fatal(err)
	}
	other.run(testtier.Guard, "flock -n /mnt/nfs/sets/far/locked true")

	// The other pool applies the export around the junction.
	c.must(1, "export", "add", "/main/sets", "*(ro)")
	other.run(testtier.Guard, "cd /mnt/nfs/sets/far"+refused+"refused Read-only touch new; refused Read-only touch back/near/deep/new")
}

// TestKerberosReferral follows a referral by the pool's DNS name. A move then waits until the
// client has unmounted, but only if the client has used that volume.
func TestKerberosReferral(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	r := newRealm(t, map[string]string{"nas": floating(0), "b": floating(1)}, 1, "root")
	config := strings.Replace(nodeConfig, "nfs: {", "nfs: {sec: [krb5p, krb5i], keytab: "+r.path("server.keytab")+", ", 1)
	c := startInPools(t, 1, config, "a", "b")
	r.serve(c)
	for i, pool := range []string{"a", "b"} {
		c.must(1, "address", "add", floating(i)+"/24", "--pool", pool)
		c.server(floating(i))
	}
	c.must(1, "pool", "set", "b", "--dns", "b.lab.test")
	c.must(1, "volume", "create", "far", "--pool", "b")
	k := c.client(1, "512M")
	r.join(k, 1, "-n")
	k.run(testtier.Guard, "echo root | kinit root; mount -t nfs4 -o sec=krb5p,actimeo=0 nas.lab.test:/main /mnt/nfs; mkdir /mnt/nfs/j")
	c.must(1, "junction", "add", "/main/j", "far")
	k.run(testtier.Guard, "echo secret >/mnt/nfs/j/file; cat /proc/mounts; grep '^b.lab.test:/far /mnt/nfs/j .*sec=krb5p,' /proc/mounts")

	c.must(1, "volume", "create", "unused", "--pool", "a")
	c.must(1, "volume", "move", "unused", "--pool", "b", "--force")
	c.must(1, "volume", "move", "main", "--pool", "b", "--no-wait")
	c.awaitMoveObstacle("main", "may have the volume mounted (")
	k.run(testtier.Guard, "umount -R /mnt/nfs")
	c.must(1, "volume", "move", "main", "--pool", "b")
}
