package group

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/internal/wait"
)

// A meteredHost counts the writes on the connections that a node dials, and can drop them.
type meteredHost struct {
	*memnet.Network
	writes   atomic.Int64
	cut      atomic.Bool
	dialTime atomic.Int64 // a time.Duration
}

func (h *meteredHost) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if !wait.Sleep(ctx, time.Duration(h.dialTime.Load())) {
		return nil, ctx.Err()
	}
	c, err := h.Network.Dial(ctx, addr)
	return meteredConn{c, h}, err
}

type meteredConn struct {
	net.Conn
	host *meteredHost
}

func (c meteredConn) Write(b []byte) (int, error) {
	if c.host.writes.Add(1); c.host.cut.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// settleTime is enough fake time for an idle group to quiesce.
const settleTime = 2 * time.Second

// idleCluster starts three nodes in a bubble and leaves them idle. The first one leads,
// and uses the returned host.
func idleCluster(t *testing.T, changes ...func(*Config)) (*testCluster, *meteredHost) {
	t.Cleanup(func() { time.Sleep(transportTimeout) }) // for dials in flight
	c := newCluster(t, 0, func(cfg *Config) {
		cfg.HeartbeatTimeout, cfg.Heartbeats = time.Second, NewHeartbeats(cfg.Peer)
		for _, change := range changes {
			change(cfg)
		}
	})
	host := &meteredHost{Network: new(memnet.Network)}
	c.network = func(id cluster.NodeID) peer.Network {
		if id == "n1" {
			return host
		}
		return host.Network
	}
	for _, m := range threeVoters {
		c.addNode(m.ID)
	}
	found(t, c.nodes[0].group, c.nodes[1].group, c.nodes[2].group)
	c.propose(c.nodes[0], "a=1")
	time.Sleep(settleTime)
	return c, host
}

var threeVoters = []Member{{"n1", true}, {"n2", true}, {"n3", true}}

// found bootstraps the members one by one while the first one campaigns.
func found(t *testing.T, members ...*Group) {
	for i, g := range members {
		if err := g.Bootstrap(threeVoters); err != nil || g.raft.CurrentTerm() != bootstrapTerm {
			t.Fatalf("bootstrap: got term %d, %v", g.raft.CurrentTerm(), err)
		}
		if i == 0 {
			go g.Campaign(t.Context())
		}
		time.Sleep(campaignPoll * 12 / 5)
	}
	if !members[0].IsLeader() {
		t.Fatal("the campaigning member does not lead")
	}
}

// quiesced returns the number of followers that get g's heartbeats in shared calls.
func quiesced(g *Group) (n int) {
	q := g.trans.idle
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, l := range q.links {
		select {
		case <-l.ended:
		default:
			if l.confirmed.Load() {
				n++
			}
		}
	}
	return n
}

func TestIdleGroupsShareHeartbeats(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, host := idleCluster(t)
		measure := func() int64 {
			before := host.writes.Load()
			time.Sleep(4 * time.Second)
			return host.writes.Load() - before
		}
		one := measure()
		var second []*Group
		for _, n := range c.nodes {
			cfg := n.group.cfg
			cfg.ID, cfg.Channel, cfg.Dir, cfg.openDisk = 8, 8, t.TempDir(), nil
			machine, err := openTestMachine(t.TempDir())
			cfg.Machine = machine
			g, openErr := Open(cfg)
			if err := errors.Join(err, openErr); err != nil {
				t.Fatal(err)
			}
			defer g.Close()
			second = append(second, g)
		}
		found(t, second...)
		time.Sleep(settleTime)
		// A ping may or may not share a write with the heartbeats.
		if two := measure(); two > one*5/4 {
			t.Errorf("got %d writes for two groups and %d for one", two, one)
		}
		if !c.nodes[0].group.leads(2) || !second[0].leads(2) {
			t.Error("an idle group lost its first leader")
		}
		c.propose(c.nodes[1], "b=1")
	})
}

func TestQuiescedNonVoter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, _ := idleCluster(t, func(cfg *Config) { cfg.QuiesceOnlyNonVoters = true })
		leader, added := c.nodes[0].group, c.addNode("n4")
		if err := leader.AddMember(c.ctx(), added.id, false); err != nil {
			t.Fatal(err)
		}
		time.Sleep(settleTime)
		changed := added.group.Watch()
		time.Sleep(10 * time.Second)
		if n := quiesced(leader); n != 1 {
			t.Errorf("got %d quiesced followers, want only the non-voter", n)
		}
		select {
		case <-changed:
			t.Error("the non-voter forgot its leader")
		default:
		}
		if err := leader.AddMember(c.ctx(), added.id, true); err != nil {
			t.Fatal(err)
		}
		time.Sleep(settleTime)
		if n := quiesced(leader); n != 0 {
			t.Errorf("got %d quiesced followers after the promotion, want none", n)
		}
	})
}

func TestQuiescedGroup(t *testing.T) {
	testtier.FullOnly(t)
	run := func(name string, test func(*testing.T, *testCluster, *Group, *meteredHost)) {
		bubble.Run(t, name, func(t *testing.T) {
			c, host := idleCluster(t)
			if n := quiesced(c.nodes[0].group); n != 2 {
				t.Fatalf("got %d quiesced followers, want 2", n)
			}
			test(t, c, c.nodes[0].group, host)
		})
	}
	run("commits and transfers leadership at once", func(t *testing.T, c *testCluster, leader *Group, _ *meteredHost) {
		begun := time.Now()
		c.propose(c.nodes[1], "b=1")
		c.settle()
		time.Sleep(settleTime)
		if n := quiesced(leader); n != 2 {
			t.Errorf("got %d quiesced followers after a commit, want 2", n)
		}
		err := leader.TransferLeadership(c.ctx())
		if took := time.Since(begun) - settleTime; err != nil || took > 20*time.Millisecond {
			t.Errorf("took %v of fake time: %v", took, err)
		}
	})
	run("replaces a partitioned leader", func(t *testing.T, c *testCluster, leader *Group, host *meteredHost) {
		host.cut.Store(true)
		time.Sleep(800 * time.Millisecond)
		if !leader.IsLeader() {
			t.Error("the leader stepped down before any follower could have campaigned")
		}
		time.Sleep(250 * time.Millisecond)
		if leader.IsLeader() {
			t.Error("the leader did not step down after a heartbeat timeout")
		}
		time.Sleep(2000 * time.Millisecond)
		for _, n := range c.nodes[1:] {
			if id, _ := n.group.Leader(); id == "n1" {
				t.Errorf("%s still follows it after three heartbeat timeouts", n.id)
			}
		}
		c.propose(c.nodes[1], "b=1")
	})
	run("replaces a sick leader", func(t *testing.T, _ *testCluster, leader *Group, _ *meteredHost) {
		leader.StepAside("absent")
		time.Sleep(1600 * time.Millisecond) // half a timeout for the transfer, and a whole one without replies
		if leader.IsLeader() {
			t.Error("the leader did not step down")
		}
	})
	run("survives a hanging shared call", func(t *testing.T, c *testCluster, leader *Group, _ *meteredHost) {
		for _, n := range c.nodes {
			n.peer.Handle(peer.ServiceHeartbeats, func(ctx context.Context, _ *peer.Request) (peer.Reply, error) {
				<-ctx.Done()
				return peer.Reply{}, ctx.Err()
			})
		}
		time.Sleep(4 * time.Second)
		if !leader.leads(2) {
			t.Error("the leader stepped down")
		}
	})
	run("updates a restarted follower", func(t *testing.T, c *testCluster, leader *Group, _ *meteredHost) {
		c.kill(c.nodes[2])
		c.start(c.nodes[2])
		soon(t, "the follower does not learn the commit index", func() bool {
			return c.nodes[2].group.raft.CommitIndex() == leader.raft.CommitIndex() && quiesced(leader) == 2
		})
	})
	run("accepts only matching heartbeats", func(t *testing.T, c *testCluster, leader *Group, _ *meteredHost) {
		h, last := c.nodes[1].group.cfg.Heartbeats, byte(leader.raft.LastIndex())
		body := []byte{7, 2, last, 7, 1, last, 7, 3, last, 7, 2, last + 1, 9, 2, last}
		for from, want := range map[cluster.NodeID]string{"n1": "\x01\x00\x00\x00\x00", "n3": "\x00\x00\x00\x00\x00"} {
			if r, err := h.serve(t.Context(), &peer.Request{From: from, Body: body}); err != nil || string(r.Body[0]) != want {
				t.Errorf("from %s: got %q, %v; want %q", from, r.Body, err, want)
			}
		}
		if _, err := h.serve(t.Context(), &peer.Request{From: "n1", Body: body[:2]}); !errors.Is(err, cluster.EINVAL) {
			t.Errorf("truncated request: got %v, want EINVAL", err)
		}
	})
}
