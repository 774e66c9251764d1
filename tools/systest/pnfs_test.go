package systest

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// enablePNFS exports everything with layouts. It must precede the mounts.
func (c *testCluster) enablePNFS() {
	c.must(1, "export", "set", "/", "*(rw,no_root_squash,insecure,pnfs)")
}

// pnfsPrelude defines calls, which prints the client's count of an operation, and direct,
// which prints a pNFS counter of a node.
const pnfsPrelude = `cd /mnt/nfs
	calls() { awk -v op=$1: '$1 == op { n += $2 } END { print n + 0 }' /proc/self/mountstats; }
	direct() {
		bash -c "exec 3<>/dev/tcp/10.77.0.1$1/9420; printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3; cat <&3" |
			awk "/^hawser_pnfs.*$2/"' { printf "%d", $2 }'
	}
	expect() { test "$@" || { echo "failed: $*"; exit 1; }; }
`

// pnfsSize is the size of the test files in bytes.
const pnfsSize = 12 << 20

// A pnfsCluster has floating(i) on node i, and clients of the first two.
type pnfsCluster struct {
	*testCluster
	clients [2]*client
	work    string
}

func startPNFS(t *testing.T) *pnfsCluster {
	config := strings.NewReplacer("listen: {", `listen: {metrics: "%[3]s:9420", `, "nfs: {", "nfs: {delegations: write, ").Replace(nodeConfig)
	c := &pnfsCluster{testCluster: startClusterOf(t, 3, 2, config)}
	_, c.work = c.workProgram()
	c.enablePNFS()
	for i := 1; i <= 3; i++ {
		c.must(1, "address", "add", floating(i)+"/24")
	}
	c.clients = [2]*client{c.client(1, "256M"), c.client(2, "256M")}
	c.spread()
	for i, k := range c.clients {
		k.run(testtier.Guard, fmt.Sprintf("mount -t nfs4 -o vers=4.%d %s:/main /mnt/nfs; mkdir -p /mnt/nfs/relaxed", 2-i, floating(i+1)))
	}
	c.must(1, "class", "set", "/main/relaxed", "consistency=relaxed")
	return c
}

func (c *pnfsCluster) spread() {
	c.waitHealthy(testtier.Guard)
	for i := 1; i <= 3; i++ {
		if c.server(floating(i)) != i {
			c.must(1, "address", "move", floating(i), fmt.Sprint("n", i))
		}
	}
	c.waitHealthy(testtier.Guard)
}

func (c *pnfsCluster) on(client int, script string) string {
	c.t.Helper()
	return c.clients[client].run(testtier.Guard, fmt.Sprintf("# %s\n%swork=%s size=%d\n%s", firstLine(script), pnfsPrelude, c.work, pnfsSize, script))
}

// share has both clients write one file while node 3, which neither has mounted, fails.
func (c *pnfsCluster) share(file string, fail, restore func()) {
	before := c.on(0, "direct 3 write")
	var finish [2]func() (string, error)
	for i, k := range c.clients {
		finish[i] = k.keepWorking(fmt.Sprintf("%s interleave /mnt/nfs/%s %d %d", c.work, file, pnfsSize, i))
	}
	c.on(0, "expect $(direct 3 write) -gt "+before)
	fail()
	for i := range finish {
		var p pulse
		out, err := finish[i]()
		if err := errors.Join(err, json.Unmarshal([]byte(out), &p)); err != nil {
			c.t.Fatal(err)
		}
		testtier.Limit(c.t, "the longest call on "+file, time.Duration(p.Max*float64(time.Second)), 5*time.Second)
	}
	restore() // its old writes must have no effect
	c.spread()
	for i := range c.clients {
		c.on(i, "echo 1 >/proc/sys/vm/drop_caches; $work verify "+file+" $size 0")
	}
}

func TestPNFS(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startPNFS(t)

	const noLayouts = "; for op in LAYOUTGET LAYOUTRETURN GETDEVICEINFO; do expect $op$(calls $op) = ${op}0; done"
	c.on(0, "$work write small 3000000 1"+noLayouts)
	c.on(1, "$work verify small 3000000 1"+noLayouts)

	// Close-to-open, also over the other client's cache.
	for _, file := range []string{"large", "relaxed/large"} {
		for i := range c.clients {
			c.on(i, fmt.Sprintf("$work write /tmp/data $size %d; flock %s dd if=/tmp/data of=%[2]s bs=1M conv=notrunc; rm /tmp/data", i, file))
			c.on(1-i, fmt.Sprintf("$work verify %s $size %d", file, i))
		}
	}
	// A client fetches a large file that it has written once more, and then keeps it in its cache.
	c.on(0, `fetched() { awk '$1 == "bytes:" { print $6 }' /proc/self/mountstats; }
		written=$(direct 3 write); head -c $size /dev/zero >cached
		cat cached >/dev/null
		before=$(fetched); cat cached >/dev/null; expect $(fetched) = $before
		head -c $size /dev/zero >>cached; cat cached >/dev/null
		expect $(fetched) -le $((before + 2 * size)); expect $(direct 3 write) -gt $written; rm cached`)
	c.on(0, "mkdir sealed; $work write sealed/f $size 1")
	c.must(1, "dataset", "seal", "/main/sealed")
	c.on(1, `before=$(direct 3 read); $work verify sealed/f $size 1; expect $(direct 3 read) -gt $before
		for n in 1 2 3; do
			expect $(direct $n read) -ge $size; expect $(direct $n write) -ge $size; expect $(direct $n refused) = 0
		done; expect $(calls COMMIT) = 0`)

	link := func(set func(int) error) func() {
		return func() {
			if err := set(3); err != nil {
				t.Fatal(err)
			}
		}
	}
	c.share("killed", func() { c.kill(3) }, func() { c.start(3) })
	c.share("relaxed/frozen", func() { c.freeze(3) }, func() { c.thaw(3) })
	c.share("cut", link(c.lab.Cut), link(c.lab.Heal))

	// A client without a route to the other data servers uses the node that it mounted.
	c.on(0, fmt.Sprintf(`cd /; umount /mnt/nfs; ip route add unreachable %s; ip route add unreachable %s
		mount -t nfs4 %s:/main /mnt/nfs; cd /mnt/nfs; before=$(direct 3 bytes)
		$work verify large $size 1; $work write relaxed/fallback $size 2
		expect $(direct 3 bytes) = $before; cd /; umount /mnt/nfs`, floating(2), floating(3), floating(1)))
	c.on(1, "$work verify relaxed/fallback $size 2")
	c.check()
}

// pnfsTurn is a program that takes a turn in a large file. Its arguments are the way in which it makes its
// change durable, the file, the offset of a word, the word that it expects before that, and its own word.
// It also rewrites the second half of the file, so that the client writes through a layout. It then
// creates the file /tmp/synced, and keeps the large file open until that one is removed.
const pnfsTurn = `import fcntl, mmap, os, sys, time
way, path, offset, seen, word = sys.argv[1], sys.argv[2], int(sys.argv[3]), sys.argv[4].encode(), sys.argv[5].encode()
f = os.open(path, os.O_RDWR); half = os.fstat(f).st_size // 2
if way == "lock": fcntl.lockf(f, fcntl.LOCK_EX)
if os.pread(f, 4, offset - 4) != seen: sys.exit("read %r, want %r" % (os.pread(f, 4, offset - 4), seen))
if way == "msync":
    m = mmap.mmap(f, 0); m[half:] = word * (half // 4); m[offset:offset + 4] = word; m.flush()
else:
    os.pwrite(f, word * (half // 4), half); os.pwrite(f, word, offset)
    fcntl.lockf(f, fcntl.LOCK_UN) if way == "lock" else os.fdatasync(f)
open("/tmp/synced", "w").close()
while os.path.exists("/tmp/synced"): time.sleep(0.05)
`

// TestPNFSUpdatesInTurn has two clients update one page of a large file in turn. The first client keeps the
// file open during the second one's turn. Its close must not hide that update, and its next write must not undo it.
func TestPNFSUpdatesInTurn(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startPNFS(t)
	for i := range c.clients {
		c.on(i, "cat >/tmp/turn.py <<'END'\n"+pnfsTurn+"END")
	}
	for _, way := range []string{"fdatasync", "msync", "lock"} {
		file, offset, last := "/mnt/nfs/"+way, 4096, "old."
		begin := func(client int, word string) (closeFile func()) {
			k := c.clients[client]
			wait := k.start(testtier.Guard, fmt.Sprintf("trap 'touch /tmp/ended' EXIT; /usr/bin/python3 /tmp/turn.py %s %s %d %s %s", way, file, offset, last, word))
			k.run(testtier.Guard, "until test -e /tmp/synced -o -e /tmp/ended; do sleep 0.05; done")
			offset, last = offset+len(word), word
			return func() {
				k.run(testtier.Guard, "rm -f /tmp/synced")
				if _, err := wait(); err != nil {
					t.Fatalf("with %s: %v", way, err)
				}
				k.run(testtier.Guard, "rm /tmp/ended")
			}
		}
		c.on(1, `/usr/bin/python3 -c "import sys; sys.stdout.write('old.' * ($size // 4))" >`+file)
		written := c.on(0, "direct 3 write")
		closeFirst := begin(0, "one.")
		begin(1, "two.")()
		closeFirst()
		begin(0, "end.")()
		c.on(1, "expect $(dd if="+file+" bs=4 skip=1024 count=3 status=none) = one.two.end.; expect $(direct 3 write) -gt "+written)
	}
}
