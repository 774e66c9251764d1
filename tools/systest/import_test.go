package systest

import (
	"context"
	"crypto/md5"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/s3test"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func objectData(size int, seed byte) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(data)
	return data
}

// TestImport reads a bucket through two nodes while its objects change, its server stops
// and the volume's leader dies.
func TestImport(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startClusterOf(t, 3, 2, strings.Replace(nodeConfig, "lease: 15s", "lease: 10s", 1)+"ec: {every: 200ms}\n")
	leader := c.leader(1)
	first, second := leader%3+1, (leader+1)%3+1
	a, b := c.client(1, "256M"), c.client(2, "256M")
	a.run(testtier.Guard, c.mountCommand(first, "vers=4.2"))
	b.run(testtier.Guard, c.mountCommand(second, "vers=4.1"))
	r, sums := c.addRemote(), map[string]string{}
	put := func(name string, size int, seed byte) {
		data := objectData(size, seed)
		r.put("set/"+name, data)
		sums[name] = fmt.Sprintf("%x  %s\n", md5.Sum(data), name)
	}
	verify := func(names ...string) string {
		script := "cd /mnt/nfs/main/set; md5sum -c <<E\n"
		for _, name := range names {
			script += sums[name]
		}
		return script + "E\n"
	}
	run := func(want string, args ...string) {
		t.Helper()
		if out, err := c.admin(first, args...); !strings.Contains(out, want) {
			t.Fatalf("%q: got %s, %v, want %q", args, out, err, want)
		}
	}
	for name, size := range map[string]int{"dir/large": 9<<20 + 1, "dir/a b+é": 1000, "empty": 0, "changes": 6 << 20, "gone": 10, "late": 10} {
		put(name, size, 1)
	}
	run("no objects", "dataset", "import", "s3://bucket/typo", "/main/set")
	run("sealed (files: 6,", "dataset", "import", "s3://bucket/set", "/main/set")
	run("in use", "remote", "remove", "lake")
	a.run(testtier.Guard, verify("dir/large", "dir/a b+é", "empty")+"head -c 1 changes; touch new 2>&1 | grep Read-only")
	// The complete read of dir/large has recorded its checksums, so only "changes" remains.
	run("verified: 6.0 MiB, skipped: 0", "dataset", "import", "lake:set", "/main/set", "--verify")
	a.run(testtier.Guard, "cd /mnt/nfs/main; cp set/dir/large mine; cmp set/dir/large mine; sync")
	if out := c.must(first, "file", "/main/mine"); strings.Contains(out, "imported") {
		t.Errorf("a client's copy depends on the bucket:\n%s", out)
	}
	empty := s3test.StartOn(t, s3test.Host{Addr: r.addr + ":9002", Dial: c.lab.Dial, Command: func(program string, args ...string) *exec.Cmd {
		return r.command(context.Background(), program, args...)
	}})
	run("no such object", "remote", "set", "lake", "--endpoint", empty.Endpoint, "--credentials-file", empty.CredentialsFile)
	c.must(second, "dataset", "warm", "/main/set/dir")

	r.Stop()
	b.run(testtier.Guard, verify("dir/large", "dir/a b+é"))
	waiting := a.start(testtier.Guard, verify("late"))
	c.waitOutput(second, "connection refused", "health")
	b.run(testtier.Guard, "echo local >/mnt/nfs/main/local; sync")
	r.Restart()
	if _, err := waiting(); err != nil {
		t.Fatal(err)
	}
	c.waitHealthy(testtier.Guard)

	put("changes", 6<<20, 2)
	put("added", 100, 2)
	if err := r.Store.Delete(t.Context(), "set/gone"); err != nil {
		t.Fatal(err)
	}
	b.run(testtier.Guard, "for f in gone changes; do md5sum /mnt/nfs/main/set/$f 2>&1 | grep Input/output; done")
	c.waitOutput(first, "the object has changed", "health")

	c.must(first, "dataset", "import", "lake:set", "/main/set", "--refresh", "--copy", "--no-wait")
	c.waitOutput(first, "refreshing", "dataset", "status", "/main/set")
	c.kill(leader)
	c.start(leader)
	c.waitOutput(first, ": done", "dataset", "status", "/main/set")
	run("added: 1, replaced: 1, removed: 1, verified: 6.0 MiB", "dataset", "status", "/main/set")
	r.Stop()
	for _, k := range []*client{a, b} {
		k.run(testtier.Guard, "ls /mnt/nfs/main/set; "+verify("changes", "added", "late", "dir/large")+"test ! -e gone; cd /; umount /mnt/nfs")
	}
	r.Restart()
	c.check()
	log, err := os.ReadFile(c.path(1, "log"))
	if err != nil || strings.Contains(string(log)+c.must(1, "audit")+c.must(1, "remote", "list", "-o", "json"), r.SecretKey) {
		t.Errorf("the secret key is visible (%v)", err)
	}
}
