package systest

import (
	"crypto/md5"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestRemoteFilesAcrossFeatures takes cold and imported files through a cluster file, a
// snapshot, warming, a backup that outlives their objects, and a recovery.
func TestRemoteFilesAcrossFeatures(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 1, withEnv(t, "HAWSER_EC_EVERY=200ms"))
	s3 := c.addRemote()
	hawser := func(args string) string {
		t.Helper()
		out := c.must(1, strings.Fields(args)...)
		t.Logf("hawser %s\n%s", args, out)
		return out
	}
	refuses := func(args, want string) {
		t.Helper()
		if out, err := c.admin(1, strings.Fields(args)...); err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: got %q, %v; want the error %q", args, out, err, want)
		}
	}
	apply := func(text string) string {
		file := filepath.Join(t.TempDir(), "cluster.yaml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return "apply -f " + file
	}

	refuses(apply("classes: [{path: /main/cold, remote: typo}]"), "typo")
	hawser(apply("classes: [{path: /main/cold, remote: lake, remote_after: 1s}]"))
	k := c.client(1, "256M")
	sums := k.run(testtier.Guard, c.mountCommand(1, "vers=4.2")+`; cd /mnt/nfs/main
for f in kept removed; do head -c 300000 /dev/urandom >/tmp/data; dd if=/tmp/data of=cold/$f bs=1M oflag=direct 2>/dev/null; done
md5sum cold/*; cd /; umount /mnt/nfs`)
	for name, size := range map[string]int{"set/large": 4<<20 + 1, "set/small": 1000} {
		data := objectData(size, 1)
		s3.put(name, data)
		sums = fmt.Sprintf("%s\n%x  %s", strings.TrimSpace(sums), md5.Sum(data), name)
	}
	verify := func(node int, dir string) {
		t.Helper()
		k.run(testtier.Guard, c.mountCommand(node, "vers=4.2")+"; cd /mnt/nfs"+dir+"; md5sum -c <<E\n"+sums+"\nE\ncd /; umount /mnt/nfs")
	}
	hawser("dataset import lake:set /main/set")
	c.waitOutput(1, "offloaded", "file", "/main/cold/kept")
	c.waitOutput(1, "offloaded", "file", "/main/cold/removed")
	hawser("snapshot create /main s")

	schedule := "backups: [{volume: main, to: 's3://bucket/vault', every: 1h, keep: 5}]"
	hawser(apply(schedule))
	c.waitOutput(1, "scheduled", "backup", "status")
	k.run(testtier.Guard, c.mountCommand(1, "vers=4.2")+"; rm /mnt/nfs/main/cold/removed; umount /mnt/nfs")
	hawser("backup create /main lake:vault")
	refuses(apply(strings.Replace(schedule, "keep: 5", "keep: 1", 1))+" --allow-reduced-protection", "would delete 1 of the existing backups")
	dump := hawser("cluster dump")
	for _, want := range []string{"remote: lake", "remote_after: 1s", "lake:vault", "keep: 5"} {
		if !strings.Contains(dump, want) {
			t.Errorf("the dump lacks %q", want)
		}
	}
	if out := hawser(apply(dump)); !strings.Contains(strings.ToLower(out), "no changes") {
		t.Error("applying the dump changed the cluster")
	}

	// Node 2 reads from the bucket. Node 3 has only what was warmed.
	verify(2, "/main/.snapshot/s")
	hawser("dataset warm /main/.snapshot/s")
	for _, prefix := range []string{"set/", "hawser-tier/"} {
		for o, err := range objstore.All(t.Context(), s3.Store, prefix, "") {
			if err == nil {
				err = s3.Store.Delete(t.Context(), o.Key)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	refuses("check", "no such object")
	verify(3, "/main/.snapshot/s")
	hawser("backup restore lake:vault /restored --backup 1")
	verify(2, "/restored")

	hawser("backup restore lake:vault /standby --follow")
	refuses("backup restore lake:vault /standby --backup 1", "to a new volume")
	refuses("dataset import lake:vault /standby", "read-only")
	if out := dump + hawser("events -o json") + hawser("audit"); strings.Contains(out, s3.SecretKey) || strings.Contains(out, s3.AccessKey) {
		t.Error("the credentials are visible")
	}

	hawser("backup create /restored lake:second")
	c.killAll(1, 2, 3)
	hawser("cluster recover --yes")
	c.start(1)
	c.waitOutput(1, "was recovered", "backup", "create", "/restored", "lake:second")
	hawser("backup create /restored lake:second --full")
}
