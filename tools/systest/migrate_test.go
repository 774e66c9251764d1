package systest

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/bench"
)

// startMigrationCluster starts three nodes that may read a new directory, which guests can read too.
func startMigrationCluster(t *testing.T, clients int) (c *testCluster, dir string) {
	dir, err := os.MkdirTemp("/var/tmp", "hawser-migrate-") // a guest has its own /tmp
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return startComparedClusterOf(t, 3, clients, nodeConfig+"migrate: {directories: ["+dir+"]}\n"), dir
}

// TestMigrationAsClientsSeeIt migrates a tree with POSIX ACLs, and checks who can use it through two nodes.
func TestMigrationAsClientsSeeIt(t *testing.T) {
	testtier.FullOnly(t)
	testtier.MayRepeat(t)
	t.Parallel()
	c, dir := startMigrationCluster(t, 1)
	shell := func(script string) {
		t.Helper()
		if out, err := c.lab.Command(t.Context(), 0, "sh", "-euc", "cd "+dir+"; "+script).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	// The ACL is user::rw-, user:1001:rw-, group::---, mask::rw-, other::---.
	shell(`chmod 755 .; echo one >shared; chown 1000:2000 shared; ln shared link; ln -s shared symlink; mkfifo fifo; echo old >gone
		setfattr -n system.posix_acl_access -v 0x0200000001000600ffffffff02000600e903000004000000ffffffff10000600ffffffff20000000ffffffff shared
		setfattr -n user.color -v red shared; head -c 5M /dev/urandom >large; truncate -s 1G large`)
	c.must(2, "migrate", dir, "/main/copy", "--verify")
	k := c.client(1, "256M")
	const prelude = `as() { u=$1 g=$2; shift 2; setpriv --reuid $u --regid $g --clear-groups "$@"; }; cd /mnt/nfs/main/copy; other=/tmp/other/main/copy
`
	k.run(testtier.Guard, c.mountCommand(1, "vers=4.2")+fmt.Sprintf("; mkdir /tmp/other; mount -t nfs4 -o vers=4.2,noac %s:/ /tmp/other\n", c.lab.HostAddr(3))+prelude+`
		test "$(stat -c '%u %g %a %h' link)" = '1000 2000 660 2'; test -p fifo; test "$(getfattr --only-values -n user.color shared)" = red
		test "$(du -m large | cut -f1)" -le 6; cmp -n 6M large `+dir+`/large
		test "$(as 1001 1001 cat $other/symlink)" = one
		if as 1002 2000 cat shared; then exit 1; fi
		echo mine >new; cat $other/gone $other/shared`)

	shell(`echo two >shared; rm gone`)
	if out, err := c.admin(1, "migrate", dir, "/main/copy", "--delete"); err == nil || !strings.Contains(out, "1 failed") {
		t.Errorf("with a client's file in the tree: %v\n%s", err, out)
	}
	if report := c.must(3, "migrate", "report", "/main/copy"); !strings.Contains(report, "conflict  /main/copy/new") {
		t.Errorf("the report is:\n%s", report)
	}
	if health, _ := c.admin(3, "health"); !strings.Contains(health, "hawser migrate report") {
		t.Errorf("health says:\n%s", health)
	}
	k.run(testtier.Guard, prelude+`test "$(cat $other/link $other/shared $other/new)" = "$(printf 'two\ntwo\nmine')"; test ! -e $other/gone`)
	c.must(1, "migrate", "forget", "/main/copy")
	c.waitHealthy(testtier.Guard)
}

// writeSourceFiles creates files of random bytes, a thousand in each directory.
func writeSourceFiles(t *testing.T, dir string, files, size int) {
	data, random := make([]byte, size), rand.NewChaCha8([32]byte{})
	for i := range files {
		sub := filepath.Join(dir, strconv.Itoa(i/1000))
		if i%1000 == 0 {
			if err := os.MkdirAll(sub, 0o755); err != nil {
				t.Fatal(err)
			}
		}
		_, _ = random.Read(data) // it never fails
		if err := os.WriteFile(filepath.Join(sub, strconv.Itoa(i)), data, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	syscall.Sync() // or the disk would be busy during the measurements
}

// TestAgainstRsync compares migrations from a local directory with two peers. For files of 4 KiB, that is
// rsync -a into a kernel mount, on a thousand of them. For large files, it is the rate of 16 NFS writers.
func TestAgainstRsync(t *testing.T) {
	runs := compareRuns(t)
	setting := func(name, usual string) int {
		n, err := strconv.Atoi(cmp.Or(os.Getenv(name), usual))
		if err != nil || n < 1 {
			t.Fatalf("%s must be a positive number", name)
		}
		return n
	}
	files, mebibytes := setting("HAWSER_MIGRATE_FILES", "100000"), setting("HAWSER_MIGRATE_MIB", "1024")
	c, dir := startMigrationCluster(t, 1)
	c.asConfiguredByDefault()
	c.waitHealthy(time.Minute)
	// migrate returns the seconds from the request to the end of the pass, without the command's polling.
	migrate := func(t *testing.T, from string, run, files int) float64 {
		to := fmt.Sprint("/main/", from, run)
		c.must(1, "migrate", filepath.Join(dir, from), to)
		m := decodeJSON[struct {
			Started time.Time
			AsOf    time.Time `json:"as_of"`
			Files   int
		}](t, c.must(1, "migrate", "status", to, "-o", "json"))
		if m.Files != files {
			t.Fatalf("migrated %d of %d files", m.Files, files)
		}
		return m.AsOf.Sub(m.Started).Seconds()
	}

	t.Run("small", func(t *testing.T) {
		writeSourceFiles(t, filepath.Join(dir, "small"), files, 4<<10)
		k := c.client(1, "512M")
		k.run(testtier.Guard, c.mountCommand(1, "vers=4.2")+"; cp -a "+dir+"/small/0 /tmp/subset")
		var ours, theirs []float64
		for run := range runs {
			start := time.Now()
			k.run(10*time.Minute, fmt.Sprintf("rsync -a /tmp/subset /mnt/nfs/main/rsync%d", run))
			theirs = append(theirs, float64(min(files, 1000))/time.Since(start).Seconds())
			ours = append(ours, float64(files)/migrate(t, "small", run, files))
		}
		t.Logf("%d files: migrate %.0f files/s, rsync %.0f files/s, ratio %.1f (goal: 10); runs: %.0f and %.0f",
			files, median(ours), median(theirs), median(ours)/median(theirs), ours, theirs)
	})

	t.Run("large", func(t *testing.T) {
		const count, writers = 4, 16
		writeSourceFiles(t, filepath.Join(dir, "large"), count, mebibytes<<20/count)
		var ours, theirs []float64
		for run := range runs {
			out, err := c.lab.Command(t.Context(), 0, hawser, "bench", "nfs", c.lab.HostAddr(1)+"/main", "-o", "json", "--workloads", "seq-write", "--runs", "1",
				"--jobs", strconv.Itoa(writers), "--size", fmt.Sprint(max(mebibytes/writers, 1), "MiB"), "--duration", "5s", "--warmup", "0").Output()
			if err != nil {
				t.Fatalf("bench nfs: %v", err)
			}
			theirs = append(theirs, decodeJSON[struct{ Workloads []bench.WorkloadReport }](t, string(out)).Workloads[0].Results[0].MBRate.Median)
			ours = append(ours, float64(mebibytes<<20)/1e6/migrate(t, "large", run, count))
		}
		t.Logf("%d MiB: migrate %.0f MB/s, NFS writers %.0f MB/s, ratio %.2f (goal: 0.8); runs: %.0f and %.0f",
			mebibytes, median(ours), median(theirs), median(ours)/median(theirs), ours, theirs)
	})
}
