package group

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/readlease"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A faultyHost is a node's network and clock. A write lock on link holds back its
// traffic; one on process stops every goroutine that has just read the clock.
type faultyHost struct{ link, process sync.RWMutex }

func passThrough(mu *sync.RWMutex) {
	mu.RLock()
	defer mu.RUnlock()
}

func (h *faultyHost) Listen(addr string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	return faultyListener{l, h}, err
}

func (h *faultyHost) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	return faultyConn{c, h}, err
}

type faultyListener struct {
	net.Listener
	host *faultyHost
}

func (l faultyListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return faultyConn{c, l.host}, err
}

type faultyConn struct {
	net.Conn
	host *faultyHost
}

func (c faultyConn) Read(b []byte) (int, error) {
	defer passThrough(&c.host.link)
	return c.Conn.Read(b)
}

func (c faultyConn) Write(b []byte) (int, error) {
	passThrough(&c.host.link)
	return c.Conn.Write(b)
}

// register models one key. An input is the command to write, or "" for a read.
var register = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, output any) (bool, any) {
		if input != "" {
			return true, input
		}
		return output == state, state
	},
}

// leasedRead returns the latest command for key, the way a front-end reads.
func leasedRead(ctx context.Context, n *testNode, key byte) (string, error) {
	if ok, _ := n.group.reads.Current(uint64(key)); !ok {
		index, err := n.group.reads.ReadIndex(ctx)
		if err == nil {
			err = n.group.WaitApplied(ctx, index)
		}
		if err != nil {
			return "", err
		}
	}
	for _, cmd := range slices.Backward(n.machine.commands()) {
		if cmd[0] == key {
			return cmd, nil
		}
	}
	return "", nil
}

// leaseClients records a reader and a writer of one key on every node until ctx ends.
func leaseClients(ctx context.Context, nodes []*testNode, key byte) (history []porcupine.Operation) {
	var order atomic.Int64
	var mu sync.Mutex
	var wg sync.WaitGroup
	client := func(pause time.Duration, do func(*porcupine.Operation) error) {
		for ; ctx.Err() == nil; time.Sleep(pause) {
			op := porcupine.Operation{Call: order.Add(1), Input: "", Return: math.MaxInt64}
			if do(&op) == nil {
				op.Return = order.Add(1)
			} else if op.Input == "" {
				continue
			}
			mu.Lock()
			history = append(history, op)
			mu.Unlock()
		}
	}
	for _, n := range nodes {
		wg.Go(func() {
			client(3*time.Millisecond, func(op *porcupine.Operation) (err error) {
				op.Output, err = leasedRead(ctx, n, key)
				return err
			})
		})
		wg.Go(func() {
			client(40*time.Millisecond, func(op *porcupine.Operation) error {
				cmd := fmt.Sprintf("%c%d=", key, op.Call)
				op.Input = cmd
				_, _, err := n.group.Propose(ctx, []byte(cmd))
				return err
			})
		})
	}
	wg.Wait()
	return history
}

// leasesAreLinearizable checks the history of a group with drifting clocks. Each fault
// partitions or pauses a node while it reads under a lease, and may start an election.
func leasesAreLinearizable(t *testing.T, seed uint64, faults int) bool {
	rng, start := rand.New(rand.NewPCG(seed, 0)), time.Now()
	hosts := map[cluster.NodeID]*faultyHost{"n1": {}, "n2": {}, "n3": {}}
	rates := map[cluster.NodeID]float64{"n1": 0.81, "n2": 0.9, "n3": 1}
	disks := lossyDisks{}
	c := newCluster(t, 0, func(cfg *Config) {
		disks.use(cfg)
		host, rate := hosts[cfg.Self], rates[cfg.Self]
		cfg.HeartbeatTimeout = 500 * time.Millisecond
		cfg.Leases = &LeaseConfig{Enabled: func() bool { return true }, Effect: firstByteScope}
		cfg.clock = func() time.Duration {
			defer passThrough(&host.process)
			return time.Duration(float64(time.Since(start)) * rate)
		}
	})
	defer c.close()
	c.network = func(id cluster.NodeID) peer.Network { return hosts[id] }
	voters := []Member{{"n1", true}, {"n2", true}, {"n3", true}}
	for _, m := range voters {
		c.addNode(m.ID)
	}
	if err := c.nodes[0].group.Bootstrap(voters); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer cancel()
	var histories [2][]porcupine.Operation
	for i := range histories {
		clients.Go(func() { histories[i] = leaseClients(ctx, c.nodes, 'x'+byte(i)) })
	}
	for range faults {
		// A node that has been partitioned often may be suspended; the leader never is.
		var victim int
		soon(t, "no node reads under a lease", func() bool {
			time.Sleep(readlease.Hold)
			victim = rng.IntN(len(c.nodes))
			ok, _ := c.nodes[victim].group.reads.Current('z')
			return ok
		})
		host, pause := hosts[c.nodes[victim].id], rng.IntN(3) == 0
		host.link.Lock()
		if pause {
			host.process.Lock()
		}
		if rng.IntN(2) == 0 {
			c.nodes[(victim+1)%len(c.nodes)].group.trans.startElection()
		}
		time.Sleep(time.Duration(rng.Int64N(int64(3 * readlease.Duration))))
		if pause {
			host.process.Unlock()
			time.Sleep(readlease.RenewEvery)
		}
		host.link.Unlock()
	}
	cancel()
	clients.Wait()
	for _, n := range c.nodes {
		t.Logf("seed %d: %s in term %d: %+v", seed, n.id, n.group.raft.CurrentTerm(), n.group.reads.Stats())
	}
	return porcupine.CheckOperations(register, histories[0]) && porcupine.CheckOperations(register, histories[1])
}

func TestLeasesAreLinearizable(t *testing.T) {
	if !leasesAreLinearizable(t, testtier.Seed(t), testtier.Pick(3, 40)) {
		t.Error("the history is not linearizable")
	}
}

func TestLeaseMutationsAreNotLinearizable(t *testing.T) {
	testtier.Mutation(t)
	testtier.FullOnly(t)
	for name, r := range map[string]mutation.Rule{"gate": mutation.LeaseGate, "inherit": mutation.LeaseInherit} {
		t.Run(name, func(t *testing.T) {
			mutation.Break(r)
			defer mutation.Restore()
			for seed, end := uint64(0), time.Now().Add(testtier.Guard); leasesAreLinearizable(t, seed, 6); seed++ {
				if time.Now().After(end) {
					t.Fatal("every history was linearizable without the rule")
				}
			}
		})
	}
}
