package systest

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// floating returns the lab's i-th floating address.
func floating(i int) string { return fmt.Sprintf("10.77.0.%d", 50+i) }

// serves returns which node serves a floating address.
func (c *testCluster) serves(address string) (node int, err error) {
	for i, n := range c.nodes {
		if n.Cmd == nil || n.frozen {
			continue
		}
		out, err := c.admin(i+1, "address", "list", "-o", "json")
		if err != nil {
			return 0, err
		}
		var list []struct{ Address, Node string }
		if err := json.Unmarshal([]byte(out), &list); err != nil {
			return 0, err
		}
		for _, a := range list {
			if strings.HasPrefix(a.Address, address+"/") && a.Node != "" {
				_, err := fmt.Sscanf(a.Node, "n%d", &node)
				return node, err
			}
		}
		return 0, fmt.Errorf("nobody serves %s: %s", address, out)
	}
	return 0, fmt.Errorf("no node is up")
}

// server waits until a node serves the address, and returns that node.
func (c *testCluster) server(address string) (node int) {
	c.t.Helper()
	c.wait(testtier.Guard, "a server of "+address, func() (err error) {
		node, err = c.serves(address)
		return err
	})
	return node
}

// freeze suspends node i's process, like a long pause of its machine.
func (c *testCluster) freeze(i int) {
	c.nodes[i-1].frozen = true
	_ = c.nodes[i-1].Cmd.Process.Signal(syscall.SIGSTOP)
}

// thaw resumes node i's process.
func (c *testCluster) thaw(i int) {
	_ = c.nodes[i-1].Cmd.Process.Signal(syscall.SIGCONT)
	c.nodes[i-1].frozen = false
}

// A pulse is the work program's report on one workload.
type pulse struct {
	Calls  int     `json:"calls"`
	Max    float64 `json:"max"`
	MaxAt  string  `json:"max_at"`
	Rounds int     `json:"rounds"`
}

// A disruption is a fault of the node that serves a client's address.
type disruption struct {
	name  string
	mount string // mount options
	// stall is the longest that a call may take under `make latency`. It is a worst case,
	// whereas TestStalls checks the usual one. An election may need a second round, 5 s in all,
	// and a client whose connection was refused retries every 3 s.
	stall  time.Duration
	happen func(c *testCluster, address string)
}

// downtime is how long a killed node stays down.
const downtime = 6 * time.Second

func killServer(c *testCluster, address string) {
	i := c.server(address)
	c.kill(i)
	time.Sleep(downtime)
	c.start(i)
}

func freezeServer(c *testCluster, address string) {
	i := c.server(address)
	c.freeze(i)
	time.Sleep(30 * time.Second)
	c.thaw(i)
}

func cutServer(c *testCluster, address string) {
	i := c.server(address)
	if err := c.lab.Cut(i); err != nil {
		c.t.Error(err)
	}
	time.Sleep(downtime)
	if err := c.lab.Heal(i); err != nil {
		c.t.Error(err)
	}
}

func stopServer(c *testCluster, address string) {
	i := c.server(address)
	c.stop(i)
	time.Sleep(downtime)
	c.start(i)
}

func moveAddress(c *testCluster, address string) {
	i := c.server(address)
	c.must(i, "address", "move", address, fmt.Sprintf("n%d", i%len(c.nodes)+1))
}

func killTwice(c *testCluster, address string) {
	killServer(c, address)
	c.waitHealthy(2 * time.Minute) // after earlier kills, health may report a crash loop for 45 s
	killServer(c, address)
}

var disruptions = []disruption{
	{"killed", "vers=4.2,nconnect=4", 12 * time.Second, killServer},
	{"frozen for 30 s", "vers=4.2", 12 * time.Second, freezeServer},
	{"cut off", "vers=4.1", 12 * time.Second, cutServer},
	{"stopped gracefully", "vers=4.2", 3 * time.Second, stopServer},
	{"address moved", "vers=4.1,nconnect=4", 3 * time.Second, moveAddress},
	{"killed, NFSv4.0", "vers=4.0", 12 * time.Second, killServer},
	{"frozen for 30 s, NFSv4.0", "vers=4.0", 12 * time.Second, freezeServer},
	{"cut off, NFSv4.0", "vers=4.0", 12 * time.Second, cutServer},
	{"stopped gracefully, NFSv4.0", "vers=4.0", 3 * time.Second, stopServer},
	{"address moved, NFSv4.0", "vers=4.0", 3 * time.Second, moveAddress},
	{"killed twice in a row", "vers=4.2", 12 * time.Second, killTwice},
}

// TestFailover disrupts the node that serves a client's floating address while
// the client does all kinds of work. No call fails, nothing is executed twice
// or not at all, no lock is held by two, a file that was only closed is complete, and another
// client on another address is not disturbed. All machines have stateful firewalls. The gate runs only the first disruption.
func TestFailover(t *testing.T) {
	t.Parallel()
	c := startFirewalledCluster(t, 3, 2, nodeConfig)
	_, work := c.workProgram()
	for i := range 3 {
		c.must(1, "address", "add", floating(i)+"/24")
	}
	a, b := c.firewalledClient(1, "1G"), c.firewalledClient(2, "512M")
	entries := testtier.Pick(1_000, 5_000)
	if testtier.Soak() {
		entries = 100_000
	}
	b.run(3*time.Minute+time.Duration(entries)*20*time.Millisecond, fmt.Sprintf("%s; %s prepare /mnt/nfs/main %d; umount /mnt/nfs", c.mountCommand(1, "vers=4.2"), work, entries))
	chosen := disruptions[:1]
	if !testtier.Gate() {
		chosen = testtier.Slice(t, 1, disruptions)
	}
	for n, d := range chosen {
		t.Run(d.name, func(t *testing.T) {
			defer func(outer *testing.T) { c.t = outer }(c.t)
			c.t = t
			a, b := a.of(t), b.of(t)
			dir := fmt.Sprintf("/mnt/nfs/main/survive%d", n)
			c.waitHealthy(2 * time.Minute)
			apart := c.apart(floating(0))
			a.run(time.Minute, fmt.Sprintf("mount -t nfs4 -o %s %s:/ /mnt/nfs; mkdir %s", d.mount, floating(0), dir))
			b.run(time.Minute, fmt.Sprintf("mount -t nfs4 -o vers=4.2 %s:/ /mnt/nfs", apart))
			main := a.keepWorking(fmt.Sprintf("%s survive %s 0", work, dir))
			other := b.keepWorking(fmt.Sprintf("%s contend %s 0", work, dir))
			finishHalves := writeHalves(a, b, fmt.Sprint("halves", n), 100*time.Millisecond, 10*testtier.Guard, "strict", "relaxed")
			d.happen(c, floating(0))
			time.Sleep(3 * time.Second) // the node rejoins under load
			if err := finishHalves(); err != nil {
				t.Errorf("a client that only closes its files saw an error: %v", err)
			}
			rounds, err := other()
			if err != nil {
				t.Errorf("the client of another address saw an error: %v", err)
			}
			out, err := main()
			if err != nil {
				t.Errorf("the client saw an error: %v", err)
			}
			if t.Failed() {
				t.FailNow() // the mounts may hang
			}
			var pulses map[string]pulse
			if err := json.Unmarshal([]byte(out), &pulses); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			for name, p := range pulses {
				t.Logf("%-9s %5d rounds, longest call %6.2f s: %s", name, p.Rounds, p.Max, p.MaxAt)
				if p.Rounds == 0 {
					t.Errorf("%s did nothing", name)
				}
				// An NFSv4.0 client polls for a lock at intervals of its own choosing.
				if name != "count" || d.mount != "vers=4.0" {
					testtier.Limit(t, "the longest call of "+name, time.Duration(p.Max*float64(time.Second)), d.stall)
				}
			}
			var more int
			if _, err := fmt.Sscan(rounds, &more); err != nil || more == 0 {
				t.Errorf("the other client made %q additions", rounds)
			}
			b.run(time.Minute, fmt.Sprintf("%s counted %s %d", work, dir, pulses["count"].Rounds+more))
			a.run(time.Minute, "umount /mnt/nfs")
			b.run(time.Minute, "umount /mnt/nfs")
		})
	}
	c.waitHealthy(2 * time.Minute)
	if !testtier.Gate() {
		t.Run("address moved during a close", func(t *testing.T) {
			defer func(outer *testing.T) { c.t = outer }(c.t)
			c.t = t
			testMoveDuringClose(a.of(t), b.of(t), floating(0))
		})
	}
	c.check()
}

// apart returns a floating address that is served by a different node than address.
func (c *testCluster) apart(address string) string {
	c.t.Helper()
	own, other := c.server(address), floating(1)
	if c.server(other) == own {
		c.must(own, "address", "move", other, fmt.Sprintf("n%d", own%len(c.nodes)+1))
		c.wait(testtier.Guard, other+" to move", func() error {
			if c.server(other) == own {
				return fmt.Errorf("it is still on node %d", own)
			}
			return nil
		})
	}
	return other
}

// TestAddressReturns kills the home of an address in a new cluster, under a client that writes and locks. After the
// node's restart, the address must return without a command, and the client must see no error in either move.
func TestAddressReturns(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 1, withEnv(t, defaultFailback))
	_, work := c.workProgram()
	address := floating(0)
	c.must(1, "address", "add", address+"/24", "--home", "n2")
	awaitHome := func() {
		// A loaded machine can make the node miss heartbeats, which prolongs its probation.
		c.wait(10*time.Minute, "the address to be at home", func() error {
			node, err := c.serves(address)
			if err == nil && node != 2 {
				return fmt.Errorf("node %d has it", node)
			}
			return err
		})
	}
	k := c.client(1, "1G")
	k.run(testtier.Guard, fmt.Sprintf("mount -t nfs4 -o vers=4.2 %s:/ /mnt/nfs; %s prepare /mnt/nfs/main 100; mkdir /mnt/nfs/main/d", address, work))
	awaitHome()
	finish := k.keepWorking(work + " survive /mnt/nfs/main/d 0")
	c.kill(2)
	c.wait(testtier.Guard, "the address to fail over", func() error {
		node, err := c.serves(address)
		if err == nil && node == 2 {
			return errors.New("node 2 still has it")
		}
		return err
	})
	c.start(2)
	awaitHome()
	out, err := finish()
	if err != nil {
		t.Fatalf("the client saw an error: %v", err)
	}
	pulses := decodeJSON[map[string]pulse](t, out)
	k.run(testtier.Guard, fmt.Sprintf("%s counted /mnt/nfs/main/d %d; umount /mnt/nfs", work, pulses["count"].Rounds))
}
