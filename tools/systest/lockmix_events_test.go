package systest

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A mixEvent is a step of TestLockMix. It starts and ends with all nodes up.
type mixEvent struct {
	name string
	do   func(*lockMix)
}

// mixUpgrade takes the cluster from the last release to the newest feature level.
var mixUpgrade = []mixEvent{
	{"upgrade of one node in each pool", func(m *lockMix) { m.upgrade(1, 4) }},
	{"crash between two releases", func(m *lockMix) { m.crash(poolA) }},
	{"upgrade of the other nodes", func(m *lockMix) { m.upgrade(2, 5, 3, 6) }},
	{"end of the upgrade", (*lockMix).finishUpgrade},
}

// mixRound has every other event. In this order, pool b is recovered while a client has not used its locks,
// and the Kerberos user has no ticket from the restart to the recovery of pool b.
var mixRound = []mixEvent{
	{"move", (*lockMix).move},
	{"a client rests", (*lockMix).rest},
	{"the ticket expires", (*lockMix).expireTicket},
	{"restart in pool a", func(m *lockMix) { m.restart(poolA) }},
	{"seal", (*lockMix).seal},
	{"rule", (*lockMix).rule},
	{"crash in pool a", func(m *lockMix) { m.crash(poolA) }},
	{"recovery of pool b", func(m *lockMix) { m.recoverPool(poolB) }},
	{"recovery of pool a", func(m *lockMix) { m.recoverPool(poolA) }},
	{"all clients work", (*lockMix).wake},
	{"restart in pool b", func(m *lockMix) { m.restart(poolB) }},
	{"crash during a move", (*lockMix).crashDuringMove},
	{"crash in pool b", func(m *lockMix) { m.crash(poolB) }},
	{"move there and back", func(m *lockMix) { m.move(); m.move() }},
}

func otherPool(p mixPool) mixPool {
	if p.name == poolA.name {
		return poolB
	}
	return poolA
}

func (m *lockMix) upgrade(nodes ...int) {
	for _, i := range nodes {
		m.c.install(i, hawser)
		m.c.start(i)
		m.awaitHealth()
	}
}

func (m *lockMix) finishUpgrade() {
	m.c.must(1, "upgrade", "finish")
	m.c.wantFeatureLevel(1, newestLevel)
}

// frontEnd returns a node that serves one of a pool's addresses.
func (m *lockMix) frontEnd(p mixPool) int {
	node := m.c.server(p.addresses[m.r.IntN(len(p.addresses))])
	m.logf("chose node %d", node)
	return node
}

// restart stops the node that serves the pool's first address, which in pool a is that of the Kerberos user.
func (m *lockMix) restart(p mixPool) {
	node := m.c.server(p.addresses[0])
	m.logf("restarting node %d", node)
	m.c.stop(node)
	m.c.start(node)
	m.awaitHealth()
}

// crash kills a front-end. It returns either at once, or after the clients have continued without it.
func (m *lockMix) crash(p mixPool) {
	node := m.frontEnd(p)
	m.c.kill(node)
	if m.r.IntN(2) == 0 {
		m.progress()
	}
	m.c.start(node)
	m.awaitHealth()
}

func (m *lockMix) move() { m.moveWhile(func() {}) }

// moveWhile moves the volume to the other pool, while the clients are busy in the others. It calls during once the move has begun.
func (m *lockMix) moveWhile(during func()) {
	m.home = otherPool(m.home)
	m.logf("moving to pool %s", m.home.name)
	args := []string{"volume", "move", "roving", "--pool", m.home.name, "--force"}
	m.c.must(1, append(args, "--no-wait")...)
	during()
	m.awaitOutput(1, "is in pool "+m.home.name, args...)
}

func (m *lockMix) crashDuringMove() {
	node := m.frontEnd([]mixPool{poolA, poolB}[m.r.IntN(2)])
	delay := time.Duration(m.r.Int64N(int64(2 * time.Second)))
	m.moveWhile(func() {
		time.Sleep(delay)
		m.c.kill(node)
		m.c.start(node)
	})
	m.awaitHealth()
}

// rest stops one locker of pool b. Its client stays busy in other volumes.
func (m *lockMix) rest() {
	lockers := m.lockersIn("far")
	for _, l := range lockers {
		l.verb = "work"
	}
	resting := lockers[m.counts[m.event]%len(lockers)]
	m.logf("%s rests", resting.name)
	resting.verb = "rest"
}

// wake makes all lockers work.
func (m *lockMix) wake() {
	m.renewTicket()
	for _, l := range m.lockers {
		l.verb = "work"
	}
}

// expireTicket gives the Kerberos user a short ticket, and waits until the kernel refuses the user.
func (m *lockMix) expireTicket() {
	l := m.locker(kerberosLocker)
	if l.verb == "rest" {
		return
	}
	l.verb = "rest"
	m.progress()
	k := m.guestOf(l)
	k.run(testtier.Guard, as+"echo games | as games kinit -l 10s games")
	m.failOver(floating(0)) // ends the kernel's context, which lasts as long as the previous ticket
	k.run(mixLimit, as+"while as games touch "+l.dir()+"/kept 2>/tmp/why; do sleep 2; done; grep 'expired\\|denied' /tmp/why")
}

func (m *lockMix) renewTicket() {
	l := m.locker(kerberosLocker)
	if l.verb != "rest" {
		return
	}
	// The kernel remembers for some seconds that the user had no ticket.
	m.guestOf(l).run(mixLimit, as+"echo games | as games kinit games; until as games touch "+l.dir()+"/kept; do sleep 1; done")
	l.verb = "work"
}

// failOver moves an address of pool a to the next node.
func (m *lockMix) failOver(address string) {
	node := m.c.server(address)
	m.c.must(node, "address", "move", address, fmt.Sprint("n", node%len(poolA.nodes)+1))
}

// seal seals a directory in which each guest has had a file open since before a failover. The seal must wait for them.
func (m *lockMix) seal() {
	dir := fmt.Sprint("set", m.orders)
	writers := []*mixLocker{m.locker("main-v42a"), m.locker("main-v42b"), m.locker("main-sys")}
	var results []func() (string, error)
	for _, l := range writers {
		k := m.guestOf(l)
		results = append(results, k.start(2*mixLimit, fmt.Sprintf(`mkdir -p %[1]s/%[2]s; exec 3>%[1]s/%[2]s/%[3]s; : >/tmp/%[2]s.open
			until test -e /tmp/%[2]s.close; do sleep 0.1; done; echo late | dd conv=fsync status=none >&3`, l.dir(), dir, l.name)))
		k.run(testtier.Guard, "until test -e /tmp/"+dir+".open; do sleep 0.1; done")
	}
	for _, address := range poolA.addresses {
		m.failOver(address)
	}
	m.c.must(1, "dataset", "seal", "/main/"+dir, "--no-wait")
	m.awaitOutput(1, "to close", "dataset", "status", "/main/"+dir)
	m.progress()
	for i, l := range writers {
		m.guestOf(l).run(testtier.Guard, ": >/tmp/"+dir+".close")
		if _, err := results[i](); err != nil {
			m.t.Fatal(err)
		}
	}
	m.awaitOutput(1, `"sealed"`, "dataset", "status", "/main/"+dir, "-o", "json")
	m.guestOf(writers[0]).run(testtier.Guard, fmt.Sprintf(`test "$(cat %s/%s/* | xargs)" = 'late late late'`, writers[0].dir(), dir))
	m.progress()
	m.c.must(1, "dataset", "unseal", "/main/"+dir)
}

// rule sets a lifecycle rule for the directory of the long-lived locks, and waits until it deletes a file without a lock.
// The rule stays in force.
func (m *lockMix) rule() {
	spare := fmt.Sprintf("held/spare%d.old", m.orders)
	for _, volume := range mixVolumes {
		lockers := m.lockersIn(volume)
		l := lockers[slices.IndexFunc(lockers, func(l *mixLocker) bool { return l.verb != "rest" })]
		m.guestOf(l).run(testtier.Guard, "echo x >"+l.dir()+"/"+spare)
		m.c.must(1, "lifecycle", "set", "/"+volume+"/held", "--match", "*", "--delete-after", "5s", "--settle", "5s", "--yes")
	}
	for _, volume := range mixVolumes {
		m.awaitOutput(1, "/"+volume+"/"+spare, "events", "--kind", "lifecycle")
	}
}

// recoverPool kills two nodes of a pool, and recovers it from the third. The two return during the grace period.
func (m *lockMix) recoverPool(p mixPool) {
	if p.name == poolA.name {
		m.renewTicket()
	}
	m.awaitHealth()
	lost := slices.Clone(p.nodes)
	m.r.Shuffle(len(lost), func(i, j int) { lost[i], lost[j] = lost[j], lost[i] })
	lost = lost[:2]
	m.logf("killing nodes %v", lost)
	m.c.kill(lost[0])
	m.progress() // from now on, each commit needs the survivor
	m.c.kill(lost[1])
	admin := otherPool(p).nodes[0]
	m.await("the recovery", func() error {
		out, err := m.c.admin(admin, "pool", "recover", p.name, "--yes")
		if err == nil && strings.Count(out, "frees no space") < m.volumesIn(p) {
			return fmt.Errorf("got %s", out)
		}
		return err
	})
	m.logf("recovered")
	for _, node := range lost {
		m.c.start(node)
	}
	m.progress()
	m.awaitOutput(admin, "", "pool", "recover", p.name, "--accept", "--yes")
	m.awaitHealth()
}

func (m *lockMix) volumesIn(p mixPool) int {
	if m.home.name == p.name {
		return 2
	}
	return 1
}
