package systest

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
)

// secondKernel is like kernel, for one of the clients of TestLockMix.
var secondKernel = cmp.Or(os.Getenv("HAWSER_TEST_SECOND_KERNEL"), kernel)

// The lease is long enough that a busy machine does not let it expire.
const lockMixConfig = `
node: {name: n%[1]d, data: %[2]s/data, disks: [%[2]s/disk]}
listen: {peer: "%[3]s:7420", nfs: ["%[3]s:2049"], admin: %[2]s/admin.sock}
raft: {snapshot_threshold: 1024, trailing_logs: 512}
store: {segment_size: 16MiB, reserve: 64MiB, high_water: 100%%}
repair: {high_water: 100%%}
cache: {data: 32MiB, metadata: 32MiB, dirty: 32MiB}
nfs: {lease: 45s, sec: [sys, krb5], keytab: KEYTAB}
`

// mixLimit bounds each wait of TestLockMix. The longest is that of a rule after a restart, up to five minutes.
const mixLimit = 4 * testtier.Guard

// A mixPool has three nodes and two floating addresses.
type mixPool struct {
	name      string
	nodes     []int
	addresses []string
}

var (
	poolA = mixPool{"a", []int{1, 2, 3}, []string{floating(0), floating(1)}}
	poolB = mixPool{"b", []int{4, 5, 6}, []string{floating(2), floating(3)}}
)

// The volume main stays in pool a, and far in pool b. Only roving moves, and no client mounts it.
var mixVolumes = []string{"main", "far"}

// A mixLocker is a process of `work locker`, with a mount of its own.
type mixLocker struct {
	name    string
	guest   int
	volume  string
	server  string
	options string

	verb string // of its orders
	wait func() (string, error)
}

// kerberosLocker runs as the user games. The other lockers run as root.
const kerberosLocker = "main-krb5"

// mixLockers gives both kernels each NFS version. The two mounts of guest 3 share one client id.
func mixLockers() []*mixLocker {
	return []*mixLocker{
		{name: "main-v42a", guest: 1, volume: "main", server: floating(0), options: "vers=4.2,nconnect=2"},
		{name: kerberosLocker, guest: 3, volume: "main", server: "nas.lab.test", options: "vers=4.2,sec=krb5"},
		{name: "main-v3", guest: 1, volume: "main", server: floating(0), options: "vers=3"},
		{name: "main-v42b", guest: 2, volume: "main", server: floating(1), options: "vers=4.2"},
		{name: "main-sys", guest: 3, volume: "main", server: "nas.lab.test", options: "vers=4.2,sec=sys"},
		{name: "far-v40a", guest: 1, volume: "far", server: floating(2), options: "vers=4.0"},
		{name: "far-v40b", guest: 2, volume: "far", server: floating(3), options: "vers=4.0"},
		{name: "far-v3", guest: 2, volume: "far", server: floating(3), options: "vers=3"},
		{name: "far-v42", guest: 2, volume: "far", server: floating(3), options: "vers=4.2"},
	}
}

func (l *mixLocker) dir() string { return "/mnt/" + l.name }

// A lockMix is the cluster and the clients of TestLockMix.
type lockMix struct {
	t       *testing.T
	c       *testCluster
	r       *rand.Rand
	guests  []*client
	lockers []*mixLocker

	home   mixPool // of the volume roving
	orders int     // the number of the latest order
	event  string  // the latest
	counts map[string]int
}

// TestLockMix checks that a lock never has two holders. Programs on three kernel clients count under locks of NFSv3,
// 4.0 and 4.2, hold other locks throughout, and keep trying to take each other's. Meanwhile the cluster is upgraded
// from the last release, and then meets each event of mixRound, or a slice of them. With HAWSER_SOAK, such as 1h,
// random events follow for that long. HAWSER_SEED repeats the choices of an earlier run.
//
// No count may be lost, no rival may get a lock, no call may fail, no kernel may write to freed memory, and no
// event may name a file whose lock is held throughout.
// The test leaves out only what the manual or the protocols rule out:
//
//   - No client uses the volume that moves, because a move releases its locks.
//   - The Kerberos user makes no calls without a ticket, and has a ticket during a recovery of its
//     pool, because Linux reclaims a lock with the credential of its holder.
//   - The node that survives for a recovery has all committed changes. Otherwise the recovery would lose counts.
func TestLockMix(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	lasts, err := time.ParseDuration(cmp.Or(os.Getenv("HAWSER_SOAK"), "0s"))
	if err != nil {
		t.Fatalf("HAWSER_SOAK must be a duration like 1h: %v", err)
	}
	m := newLockMix(t)
	end := time.Now().Add(lasts)
	for _, e := range slices.Concat(mixUpgrade, testtier.Slice(t, 3, mixRound)) {
		m.perform(e)
	}
	for time.Now().Before(end) {
		m.perform(mixRound[m.r.IntN(len(mixRound))])
	}
	m.finish()
}

func newLockMix(t *testing.T) *lockMix {
	seed := testtier.Seed(t)
	t.Logf("HAWSER_SEED=%d", seed)
	m := &lockMix{t: t, r: newRand(seed), lockers: mixLockers(), home: poolA, event: "the start", counts: map[string]int{}}
	realm := newRealm(t, map[string]string{"nas": floating(0)}, 3, "games")
	m.startCluster(strings.Replace(lockMixConfig, "KEYTAB", realm.path("server.keytab"), 1))
	t.Cleanup(m.explain)
	realm.serve(m.c)

	_, work := m.c.workProgram()
	for i, dir := range []string{kernel, secondKernel, kernel} {
		k := m.c.boot(i+1, kclient.Options{Kernel: dir, Memory: "256M", Poison: true})
		k.run(testtier.Guard, startStatd+"cp "+work+" /tmp/work")
		t.Logf("guest %d runs Linux %s", i+1, k.run(testtier.Guard, "uname -r"))
		m.guests = append(m.guests, k)
	}
	realm.join(m.guests[2], 3, "")
	m.guests[2].run(testtier.Guard, as+"echo games | as games kinit games")
	m.startLockers()
	return m
}

// startCluster starts two pools of the last release.
func (m *lockMix) startCluster(config string) {
	old := previousRelease.build(m.t)
	pools := []string{"a", "a", "a", "b", "b", "b"}
	m.c = startNodes(m.t, len(pools), 3, config, func(dir string) {
		withEnv(m.t, "HAWSER_NODE_POOL="+pools[0])(dir)
		pools = pools[1:]
	}, withBinary(m.t, old))
	m.c.formPools()
	m.c.must(1, "volume", "create", "far", "--pool", "b")
	m.c.must(1, "volume", "create", "roving", "--pool", "a")
	for _, p := range []mixPool{poolA, poolB} {
		for _, address := range p.addresses {
			m.c.must(1, "address", "add", address+"/24", "--pool", p.name)
			m.c.server(address)
		}
	}
	m.awaitHealth()
}

func (m *lockMix) guestOf(l *mixLocker) *client { return m.guests[l.guest-1] }

func (m *lockMix) locker(name string) *mixLocker {
	return m.lockers[slices.IndexFunc(m.lockers, func(l *mixLocker) bool { return l.name == name })]
}

// lockersIn returns the lockers of a volume. The first one runs as root.
func (m *lockMix) lockersIn(volume string) []*mixLocker {
	return slices.DeleteFunc(slices.Clone(m.lockers), func(l *mixLocker) bool { return l.volume != volume })
}

// startLockers lets all lockers take their long-lived locks before any of them tries a rival's.
func (m *lockMix) startLockers() {
	for _, volume := range mixVolumes {
		lockers := m.lockersIn(volume)
		files := "mkdir held; echo {} >kept; echo {} >reopened"
		for _, l := range lockers {
			m.guestOf(l).run(testtier.Guard, fmt.Sprintf("mkdir %[1]s; mount -t nfs -o %s %s:/%s %[1]s", l.dir(), l.options, l.server, volume))
			files += fmt.Sprintf("; : >held/%[1]s.used; : >held/%[1]s.idle", l.name)
		}
		m.guestOf(lockers[0]).run(testtier.Guard, "umask 0; cd "+lockers[0].dir()+"; "+files)
		for i, l := range lockers {
			// Each locker has two rivals if it can, because one of them may rest.
			var rivals []string
			for _, rival := range slices.Concat(lockers[i+1:], lockers[:i])[:min(2, len(lockers)-1)] {
				rivals = append(rivals, rival.name)
			}
			m.startLocker(l, rivals)
		}
	}
	m.progress()
	for _, l := range m.lockers {
		l.verb = "work"
	}
	m.progress()
}

func (m *lockMix) startLocker(l *mixLocker, rivals []string) {
	user := "root"
	if l.name == kerberosLocker {
		user = "games"
	}
	l.verb = "rest"
	k := m.guestOf(l)
	k.run(testtier.Guard, "echo rest 0 >/tmp/"+l.name+".order")
	command := fmt.Sprintf("as %s /tmp/work locker %s %s %s", user, l.dir(), l.name, strings.Join(rivals, ","))
	l.wait = k.start(365*24*time.Hour, as+command+" 2>>/tmp/errors || { echo "+l.name+" has failed >>/tmp/errors; cat /tmp/errors; exit 1; }")
}

// order gives each locker its verb, and waits until the given ones have completed a round.
func (m *lockMix) order(awaited []*mixLocker) {
	m.t.Helper()
	m.orders++
	scripts := make([]string, len(m.guests))
	for _, l := range m.lockers {
		scripts[l.guest-1] += fmt.Sprintf("echo %s %d >/tmp/%s.order\n", l.verb, m.orders, l.name)
	}
	for _, l := range awaited {
		scripts[l.guest-1] += fmt.Sprintf("until test -e /tmp/%s.%d -o -s /tmp/errors; do sleep 0.1; done\n", l.name, m.orders)
	}
	results := make(chan error, len(m.guests))
	for i, k := range m.guests {
		go func() {
			_, err := k.tryQuietly(mixLimit, scripts[i]+"if test -s /tmp/errors; then cat /tmp/errors; exit 1; fi")
			results <- err
		}()
	}
	for range m.guests {
		if err := <-results; err != nil {
			m.t.Fatal(err)
		}
	}
}

// progress waits until each locker that does not rest has counted, and has been refused its rivals' locks.
func (m *lockMix) progress() {
	m.t.Helper()
	m.order(m.lockers)
}

// await is testCluster.wait with few polls, because each of them starts a process.
func (m *lockMix) await(what string, cond func() error) {
	m.t.Helper()
	m.c.wait(mixLimit, what, func() error {
		m.c.alive()
		err := cond()
		if err != nil {
			time.Sleep(time.Second)
		}
		return err
	})
}

// awaitOutput waits until a command on a node succeeds and prints a text.
func (m *lockMix) awaitOutput(node int, want string, args ...string) {
	m.t.Helper()
	m.await(fmt.Sprintf("%q from %q", want, args), func() error {
		out, err := m.c.admin(node, args...)
		if err == nil && !strings.Contains(out, want) {
			return fmt.Errorf("got %s", out)
		}
		return err
	})
}

// awaitHealth waits until no node reports a problem, and each pool could lose a node.
func (m *lockMix) awaitHealth() {
	m.t.Helper()
	for _, n := range m.c.nodes {
		m.await(fmt.Sprintf("node %d to be healthy", n.i), func() error {
			_, err := n.Healthy()
			return err
		})
	}
	for _, p := range []mixPool{poolA, poolB} {
		m.awaitOutput(p.nodes[0], "", "safe-to-stop", fmt.Sprint("n", p.nodes[0]))
	}
}

func (m *lockMix) logf(format string, args ...any) {
	m.t.Helper()
	m.t.Logf("%s  %s", time.Now().UTC().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

func (m *lockMix) perform(e mixEvent) {
	m.event = e.name
	m.logf("=== %s", e.name)
	e.do(m)
	m.progress()
	m.checkEvents("client,lifecycle")
	m.checkMemory()
	m.counts[e.name]++
}

func (m *lockMix) checkMemory() {
	for _, k := range m.guests {
		k.checkMemory()
	}
}

// checkMemory fails if a kernel that was booted with Poison finds a write to freed memory. It cannot find a write to
// memory that was in use again.
func (k *client) checkMemory() {
	k.t.Helper()
	script := fmt.Sprintf(`for cache in /sys/kernel/slab/kmalloc-*; do echo 1 >$cache/validate; done
		flags=$(cat /proc/sys/kernel/tainted)
		if test $((flags & %d)) != 0; then dmesg | grep -v 'Padding\|Redzone\|\( 6b\)\{16\}'; exit 1; fi`, kclient.TaintBadPage)
	if _, err := k.tryQuietly(testtier.Guard, script); err != nil {
		k.t.Fatalf("checking the kernel's memory: %v", err)
	}
}

// checkEvents fails if an event of some kinds says that the cluster has released a long-lived lock, or deleted its file.
func (m *lockMix) checkEvents(kinds string) {
	for line := range strings.Lines(m.c.must(1, "events", "--kind", kinds)) {
		if strings.Contains(line, ".used") || strings.Contains(line, ".idle") {
			m.t.Fatalf("an event names a file whose lock is held: %s", line)
		}
	}
}

// finish ends the lockers, and compares their rounds with the counters. No lock may be left.
func (m *lockMix) finish() {
	m.event = "the end"
	m.wake()
	for _, verb := range []string{"work", "rest"} {
		for _, l := range m.lockers {
			l.verb = verb
		}
		m.progress()
	}
	m.checkEvents("client,lifecycle")
	for _, volume := range mixVolumes {
		want := map[string]int{}
		for _, l := range m.lockersIn(volume) {
			want[l.name] = m.endLocker(l)
		}
		m.logf("rounds in %s: %v", volume, want)
		l := m.lockersIn(volume)[0]
		for _, counter := range []string{"kept", "reopened"} {
			out := m.guestOf(l).run(testtier.Guard, "dd status=none iflag=direct bs=64K if="+l.dir()+"/"+counter)
			if got := decodeJSON[map[string]int](m.t, out); !maps.Equal(got, want) {
				m.t.Errorf("/%s/%s has the counts %v, want %v", volume, counter, got, want)
			}
		}
	}
	m.checkEvents("client") // the rules may delete the files now that their locks have ended
	m.checkMemory()
	m.awaitOutput(1, `"locks": []`, "locks", "list", "-o", "json")
	m.awaitHealth()
	m.t.Log(m.c.must(1, "check", "--data"))
	m.logf("events: %v", m.counts)
}

// endLocker returns the number of a locker's rounds.
func (m *lockMix) endLocker(l *mixLocker) (rounds int) {
	m.guestOf(l).run(testtier.Guard, "echo end >/tmp/"+l.name+".order")
	hang := time.AfterFunc(mixLimit, func() { _ = m.guestOf(l).guest.Close() }) // makes the wait fail
	defer hang.Stop()
	out, err := l.wait()
	if err == nil {
		_, err = fmt.Sscan(out, &rounds)
	}
	if err != nil {
		m.t.Fatal(err)
	}
	return rounds
}

// explain logs what the cluster knows of a failure. Each client logs its own kernel's messages.
func (m *lockMix) explain() {
	if !m.t.Failed() {
		return
	}
	i := slices.IndexFunc(m.c.nodes, func(n *testNode) bool { return n.Cmd != nil && !n.Exited() })
	for _, args := range [][]string{{"events", "--limit", "150", "--kind", "node,failover,lifecycle,client,admin"}, {"locks", "list"}} {
		out, err := m.c.admin(max(i, 0)+1, args...)
		m.t.Logf("hawser %s (%v):\n%s", strings.Join(args, " "), err, out)
	}
	m.logf("the failure came in or after: %s", m.event)
}
