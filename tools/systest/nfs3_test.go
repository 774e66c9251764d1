package systest

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// An NFSv3 client works beside an NFSv4 client of another node.
func TestNFSv3(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 2, withEnv(t, "HAWSER_NFS_DELEGATIONS=write"))
	address := floating(0)
	c.must(1, "address", "add", address+"/24")
	c.must(1, "address", "add", floating(1)+"/24")
	c.waitHealthy(testtier.Guard)
	v3, v4 := c.client(1, "256M"), c.client(2, "256M")
	_, work := c.workProgram()
	const shell = as + counts + "cd /mnt/nfs; set -x\n"
	v4.run(testtier.Guard, "mount -t nfs4 -o actimeo=0 "+c.apart(address)+":/main /mnt/nfs"+shell+"mkdir -m 777 strict relaxed")
	c.must(1, "class", "set", "/main/relaxed", "consistency=relaxed")
	v3.run(testtier.Guard, "mount -t nfs -o vers=3,nolock,nconnect=2 "+address+":/main /mnt/nfs")

	for _, dir := range []string{"strict", "relaxed"} {
		cd := shell + "cd " + dir + "; work=" + work + "\n"
		v3.run(testtier.Guard, cd+`test "$(ls -a | xargs)" = ". .."
			$work write large 9000000 1; $work mmap mapped
			echo one >f; ln f hard; ln -s f soft; echo two >>soft; mv f g; truncate -s 6 g; chown 5:6 g; touch -d @1234.5 g
			as games sh -c 'umask 222; set -C; echo x >readonly'
			mkfifo fifo; mknod null c 1 3; test $(stat -c %t:%T null) = 1:3; rm fifo null; df .
			as games mknod whiteout c 0 0; as games mknod null c 1 3 2>&1 | grep 'not permitted'
			mkdir many; $work many many 300; echo 3 >/proc/sys/vm/drop_caches; test $(ls many | wc -l) = 300; rm -r many`)
		v4.run(testtier.Guard, cd+"$work verify large 9000000 1; test $(stat -c %s:%h:%u:%Y g) = 6:2:5:1234")
		v4.run(testtier.Guard, cd+"as games mknod whiteout4 c 0 0")
		v3.run(testtier.Guard, cd+"ls -l whiteout4")
		manifest := work + " manifest /mnt/nfs/" + dir
		sameLines(t, dir, v3.run(testtier.Guard, manifest), v4.run(testtier.Guard, manifest))
	}

	// A close is not a second change, but a client of another node notices the first. The first stat sends the WRITEs.
	// Their replies can overtake each other and leave the client with an earlier ctime, so a second open asks the server.
	v4.run(testtier.Guard, shell+"echo old >relaxed/kept; cat relaxed/kept")
	ctime := v3.run(testtier.Guard, `cd /mnt/nfs/relaxed; perl -MTime::HiRes=stat -e '
		open(F, "+<kept") or die $!; syswrite(F, "x" x (3 << 20)) or die $!; stat "kept";
		open(G, "<kept") or die $!; printf("%.6f", (stat "kept")[10]); close(F) or die $!'`)
	v4.run(testtier.Guard, shell+`test $(tr -d x <relaxed/kept | wc -c) = 0; test $(wc -c <relaxed/kept) = $((3 << 20))
		test $(stat -c %.9Z relaxed/kept) = $(stat -c %.9Y relaxed/kept)
		test $(perl -MTime::HiRes=stat -e 'printf("%.6f", (stat "relaxed/kept")[10])') = `+ctime)

	v4.run(testtier.Guard, shell+"echo four >relaxed/delegated; count DELEGRETURN /mnt/nfs >/tmp/returned")
	v3.run(testtier.Guard, shell+"echo three >relaxed/delegated")
	v4.run(testtier.Guard, shell+"test $(cat relaxed/delegated) = three; test $(count DELEGRETURN /mnt/nfs) -gt $(cat /tmp/returned)")

	// Each of these calls fails if it is executed twice.
	finish := v3.start(3*testtier.Guard, `cd /mnt/nfs/relaxed; perl -e '
		for $w (1..8) { next if fork;
			open(LOG, ">log$w") or die $!;
			until (-e "/tmp/stop") {
				mkdir("d$w") && symlink("x", "d$w/a") && rename("d$w/a", "d$w/b") && unlink("d$w/b") && rmdir("d$w") or die $!;
				syswrite(LOG, ++$n . "\n") or die $!; open(P, ">/tmp/progress");
			}
			close(LOG) or die $!; exit;
		}
		while (wait > 0) { exit 1 if $? }'`)
	const progress = "for i in 1 2 3; do rm -f /tmp/progress; until test -e /tmp/progress; do sleep 0.1; done; done"
	v3.run(testtier.Guard, progress)
	node := c.server(address)
	c.kill(node)
	v3.run(testtier.Guard, progress)
	c.start(node)
	c.waitHealthy(testtier.Guard)
	moveAddress(c, address)
	v3.run(testtier.Guard, progress+"; touch /tmp/stop")
	if _, err := finish(); err != nil {
		t.Fatal(err)
	}
	v4.run(testtier.Guard, shell+"for f in relaxed/log?; do seq $(tail -1 $f) | cmp - $f; done")

	v3.run(testtier.Guard, shell+"mkdir data; for f in $(seq 100); do echo $f >data/$f; done; mknod data/null c 1 3")
	c.must(1, "dataset", "seal", "/main/data")
	v3.run(testtier.Guard, shell+`echo x | dd of=data/1 conv=notrunc 2>&1 | grep 'Permission denied'; rm data/1 2>&1 | grep Read-only
		echo x >data/null; echo 2 >/proc/sys/vm/drop_caches; echo x >data/null
		if sh -c ': >>data/2'; then exit 1; fi
		cd /; umount /mnt/nfs; mount -t nfs -o vers=3,ro,nolock,nocto,actimeo=3600 `+address+`:/main/data /mnt/nfs; cd /mnt/nfs
		epoch() { test "$(cat $(seq 100))" = "$(seq 100)"; }
		calls() { for op in GETATTR LOOKUP ACCESS READ; do count $op /mnt/nfs; done; }
		epoch; before=$(calls); epoch; test "$(calls)" = "$before"`)
	c.check()
}

func TestNFSv3Kerberos(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	r := newRealm(t, map[string]string{"nas": floating(0)}, 1, "root")
	c := startClusterOf(t, 1, 1, strings.Replace(nodeConfig, "nfs: {", "nfs: {sec: [krb5, krb5i, krb5p], keytab: "+r.path("server.keytab")+", ", 1))
	r.serve(c)
	c.must(1, "address", "add", floating(0)+"/24")
	c.server(floating(0))
	k := c.client(1, "256M")
	r.join(k, 1, "-n")
	k.run(testtier.Guard, `echo root | kinit root; set -x
		for sec in krb5 krb5i krb5p; do
			mount -t nfs -o vers=3,nolock,sec=$sec nas.lab.test:/main /mnt/nfs
			seq 20000 >/mnt/nfs/$sec; echo 3 >/proc/sys/vm/drop_caches; seq 20000 | cmp - /mnt/nfs/$sec
			test $(stat -c %u /mnt/nfs/$sec) = 0; ls /mnt/nfs; umount /mnt/nfs
		done
		if mount -t nfs -o vers=3,nolock,sec=sys nas.lab.test:/main /mnt/nfs && ls /mnt/nfs; then exit 1; fi`)

	k.run(testtier.Guard, "umount /mnt/nfs || true\n"+startStatd+`mount -t nfs -o vers=3,sec=krb5 nas.lab.test:/main /mnt/nfs
		flock /mnt/nfs/krb5 true 2>&1 | grep 'No locks'`)
	c.must(1, "export", "set", "/", "*(sec=krb5,rw,no_root_squash,insecure_locks)")
	k.hold("krb5")
	c.lockHolder(1, "krb5", "NFSv3")
}
