package systest

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// awaitBackupProgress waits until the only job of a volume has saved part of its work.
func (c *testCluster) awaitBackupProgress(i int, volume string) {
	c.t.Helper()
	c.wait(testtier.Guard, "a checkpoint", func() error {
		var jobs []struct {
			Bytes uint64
			State string
		}
		out := c.must(i, "backup", "status", volume, "-o", "json")
		if err := json.Unmarshal([]byte(out), &jobs); err != nil || jobs[0].Bytes == 0 || jobs[0].State != "running" {
			return fmt.Errorf("got %s", out)
		}
		return nil
	})
}

// Nodes 1 to 3 back up to MinIO, and nodes 4 and 5 follow. The first site loses its leader
// during a backup. During an update it is lost entirely, and the second site restarts.
func TestBackupToSecondSite(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startNodes(t, 5, 2, nodeConfig)
	hawser := func(i int, args, want string) {
		t.Helper()
		out := c.must(i, strings.Fields(args)...)
		if t.Logf("hawser %s\n%s", args, out); !strings.Contains(out, want) {
			t.Fatalf("want %q in the output", want)
		}
	}
	hawser(1, "cluster init --insecure --name first", "")
	hawser(4, "cluster init --insecure --name second --copies 2", "")
	for i, seed := range map[int]int{2: 1, 3: 1, 5: 4} {
		c.must(i, "cluster", "join", c.lab.HostAddr(seed)+":7420")
	}
	(&testCluster{t: t, lab: c.lab, dir: c.dir, nodes: c.nodes[:3]}).waitHealthy(testtier.Guard)
	s3 := c.addRemote()
	c.must(4, "remote", "add", "vault", "s3://"+s3.Bucket, "--endpoint", s3.Endpoint, "--credentials-file", s3.CredentialsFile)
	writer, reader := c.client(1, "256M"), c.client(2, "256M")
	leader := c.leader(1)
	survivor := leader%3 + 1
	const describe = `
		cd /mnt/nfs; md5sum f1 f2 sparse dir/s*; stat -c '%N %F %a %u:%g %h %s %y %t:%T' * dir/*; stat -c %b sparse
		getfattr -d f1; nfs4_getfacl f2`
	want := writer.run(testtier.Guard, "mount -t nfs -o vers=4.2,actimeo=0 "+c.lab.HostAddr(survivor)+`:/main /mnt/nfs; cd /mnt/nfs
		head -c 40960 /dev/urandom >f1; cp f1 f2; for i in 3 4 5; do cp f1 f$i; done; head -c 9000000 /dev/zero >large
		mkdir dir; echo text >dir/small; chown 7:8 dir/small; chmod 4750 dir/small; touch -d 2001-02-03 dir/small
		ln f1 dir/hard; ln -s small dir/soft; mknod dir/null c 1 3; mkfifo dir/fifo; truncate -s 1M sparse; cat f1 >>sparse
		setfattr -n user.color -v red f1; nfs4_setfacl -a A::2002:R f2`+describe)
	same := func() {
		t.Helper()
		if got := reader.run(testtier.Guard, describe); got != want {
			t.Fatalf("the second site has\n%s\nwant\n%s", got, want)
		}
	}

	// The rates stall each job after its first checkpoint.
	hawser(survivor, "backup create /main lake:main --every 1h --rate 16KiB --no-wait", "running")
	c.awaitBackupProgress(survivor, "/main")
	c.kill(leader)
	hawser(survivor, "backup create /main s3://"+s3.Bucket+"/main --rate 0", "backup 2 of /main is complete at lake:main (incremental, 0 B sent); every 1h")
	hawser(4, "volume create standby --copies 2", "")
	hawser(5, "backup restore vault:main /standby --follow --max-lag 1ms", "read-only")
	reader.run(testtier.Guard, fmt.Sprintf(`mount -t nfs -o vers=4.2,actimeo=0 %s:/standby /mnt/nfs
		mkdir -p /tmp/v3; mount -t nfs -o vers=3,nolock %s:/standby /tmp/v3
		for d in /mnt/nfs /tmp/v3; do for change in 'mkdir new' 'rm f1' 'chmod 0 f1' 'dd if=f2 of=f1 conv=notrunc,fsync'; do
			(cd $d; $change 2>&1 || true) | grep 'Read-only\|denied'
		done; done; umount /tmp/v3`, c.lab.HostAddr(5), c.lab.HostAddr(4)))
	same()
	c.waitOutput(4, "volume standby lags by more than 1ms", "health")

	want = writer.run(testtier.Guard, "cd /mnt/nfs; echo more >>f1; mv f3 dir/same; rm f4 dir/fifo"+describe)
	hawser(survivor, "backup create /main lake:main --keep 2 --yes", "backup 3")
	c.waitOutput(5, `"number": 3`, "backup", "status", "-o", "json")
	same()
	hawser(4, "backup verify vault:main", "backups intact: 2")
	hawser(4, "backup prune vault:main --keep 1 --yes", "backups deleted: 1")
	hawser(4, "backup list vault:main", "incremental")
	hawser(5, "status", "following")

	hawser(5, "backup restore vault:main /standby --follow --rate 16KiB", "backup 3")
	writer.run(testtier.Guard, "cd /mnt/nfs; for f in f1 f2 dir/same f5; do head -c 40960 /dev/urandom >$f; done; cp large copy; rm sparse; cd; umount /mnt/nfs")
	hawser(survivor, "backup create /main lake:main", "backup 4")
	c.awaitBackupProgress(5, "/standby")
	s3.Stop()
	for i := 1; i <= 4; i++ {
		c.kill(i)
	}
	c.start(4)
	c.waitOutput(5, "object storage unavailable", "backup", "status")
	same()
	hawser(5, "backup promote /standby --now", "/standby is writable; it has backup 3")
	same()
	reader.run(testtier.Guard, "cd /mnt/nfs; echo promoted >>f1; mkdir new; cd; umount /mnt/nfs")
	c.must(5, "check", "--data")
}
