package group

import (
	"errors"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestRecovery: of three members one is left, with a command in its log that was
// never committed. It goes on alone, has that too, and those who join it, under the
// names of the lost ones, never hear of a configuration that has both of those.
func TestRecovery(t *testing.T) {
	forEachLog(t, func(t *testing.T, change func(*Config)) {
		var kind LogStore
		c := newCluster(t, 3, func(cfg *Config) {
			change(cfg)
			withoutTimers(cfg)
			kind = cfg.Log
		})
		n1 := c.elect(c.nodes[0])
		c.propose(n1, "first")
		c.settle()
		lost := c.followers()
		for _, n := range lost {
			c.kill(n)
		}
		before := n1.group.Stats().LastLog
		if err := c.proposeUntil(n1, "nobody heard of this", func() bool { return n1.group.Stats().LastLog > before }); err == nil {
			t.Fatal("one of three commits")
		}
		n1.group.trans.startElection() // gives up the command, which stopping would wait for
		c.kill(n1)
		dir := filepath.Join(n1.dir, "raft")
		m, err := openTestMachine(n1.dir)
		if err != nil {
			t.Fatal(err)
		}
		at, err := StoppedAt(dir, kind, m)
		if err != nil || string(at.Command) != "nobody heard of this" || at.Last <= at.Applied || at.LastTerm == 0 {
			t.Fatalf("%+v, %v", at, err)
		}
		r := Recovery{
			Dir: dir, Log: kind, Self: n1.id, Machine: m, Base: at.Last, Term: at.RecoveredTerm(),
			Commands: func() ([][]byte, error) { return [][]byte{[]byte("recovered")}, nil },
		}
		for range 2 { // again does nothing
			if err := r.Run(); err != nil {
				t.Fatal(err)
			}
		}
		if members, err := DecodeMembers(m.Configuration()); err != nil || !slices.Equal(members, []Member{{n1.id, true}}) {
			t.Errorf("members %+v, %v", members, err)
		}
		s, err := openStopped(dir, kind)
		if err != nil {
			t.Fatal(err)
		}
		first, err1 := s.FirstIndex()
		last, err2 := s.LastIndex()
		if err := closing(s, errors.Join(err1, err2)); err != nil || first != at.Last+1 || last != at.Last+2 {
			t.Errorf("the log is %d to %d, %v; it was to %d", first, last, err, at.Last)
		}

		c.start(n1)
		c.elect(n1)
		c.propose(n1, "goes on")
		c.settle()
		got := n1.machine.commands()
		if want := []string{"first", "nobody heard of this", "recovered", "goes on"}; !slices.Equal(got, want) {
			t.Errorf("commands %q", got)
		}
		add := func(n *testNode, voter bool) {
			for {
				err := c.leader().group.AddMember(c.ctx(), n.id, voter)
				if err == nil {
					return
				}
				if !errors.Is(err, cluster.EAGAIN) { // the leader changes on a busy machine
					t.Fatal(err)
				}
			}
		}
		for _, old := range lost {
			n := c.addNode(old.id)
			add(n, false)
			for end := time.Now().Add(testtier.Guard); n.group.Applied() < n1.group.Applied(); time.Sleep(time.Millisecond) {
				members, err := n.group.Members()
				for _, m := range members {
					if m.Voter && m.ID != n1.id && !slices.ContainsFunc(lost[:slices.Index(lost, old)], func(x *testNode) bool { return x.id == m.ID }) {
						t.Fatalf("%s is told of the members %+v", n.id, members)
					}
				}
				if err != nil || time.Now().After(end) {
					t.Fatal(err)
				}
			}
			add(n, true)
		}
		c.settle()
	})
}

// TestRecoveryOfNothing: a group of which the member has nothing begins anew.
func TestRecoveryOfNothing(t *testing.T) {
	c := newCluster(t, 0, nil)
	n := c.addNode("n1")
	c.kill(n)
	r := Recovery{
		Dir: filepath.Join(n.dir, "raft"), Log: LogWAL, Self: n.id, Machine: n.machine, Term: 1000,
		Commands: func() ([][]byte, error) { return nil, nil },
	}
	if err := r.Run(); err != nil {
		t.Fatal(err)
	}
	c.start(n)
	if err := n.group.Bootstrap([]Member{{cluster.NodeID("n1"), true}, {cluster.NodeID("n2"), true}}); err != nil {
		t.Fatal(err)
	}
	c.propose(c.leader(), "begins")
}
