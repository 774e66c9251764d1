package rolling

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
)

// A fakeNode is down for 20 s after a restart, and then does not serve for 10 s.
type fakeNode struct {
	api.Process
	up      time.Time
	problem problem.Kind // it has this from its next start on
}

func (n *fakeNode) down() bool    { return time.Now().Before(n.up) }
func (n *fakeNode) serving() bool { return time.Since(n.up) > 10*time.Second }

// A fakeCluster has three nodes, of which the first answers. It fails the test if one restarts while another does not serve.
type fakeCluster struct {
	t         *testing.T
	nodes     []*fakeNode
	unsafe    []string
	restarted []cluster.NodeID
	// loseRequest is called in place of the next request to restart. It may be nil.
	loseRequest func()
}

func newFakeCluster(t *testing.T) *fakeCluster {
	c := &fakeCluster{t: t}
	for _, name := range []cluster.NodeID{"n1", "n2", "n3"} {
		c.nodes = append(c.nodes, &fakeNode{Node: name, ID: "first"})
	}
	return c
}

func (c *fakeCluster) restart(_ context.Context, name cluster.NodeID) error {
	for _, n := range c.nodes {
		if !n.serving() {
			c.t.Errorf("%s restarts while %s does not serve", name, n.Node)
		}
	}
	c.restarted = append(c.restarted, name)
	n := c.nodes[slices.IndexFunc(c.nodes, func(n *fakeNode) bool { return n.Node == name })]
	n.Process, n.up = api.Process{Node: name, ID: fmt.Sprint(len(c.restarted))}, time.Now().Add(20*time.Second)
	if n.problem != "" {
		n.Problems.Add(n.problem, string(name), "it has a problem")
	}
	return nil
}

func (c *fakeCluster) endpoints() *api.Endpoints {
	answer := func() error {
		if c.nodes[0].down() {
			return fmt.Errorf("this command must run on a node of the cluster: %w", syscall.ECONNREFUSED)
		}
		return nil
	}
	return &api.Endpoints{
		Status: func(context.Context) (api.Status, error) {
			s := member.Status{Self: "n1", Member: true}
			for _, n := range c.nodes {
				s.Nodes = append(s.Nodes, member.NodeStatus{ID: n.Node, State: "up"})
			}
			return api.Status{Cluster: s}, answer()
		},
		Processes: func(context.Context) (list []api.Process, _ error) {
			if err := answer(); err != nil {
				return nil, err
			}
			for _, n := range c.nodes {
				p := n.Process
				if n.down() {
					p = api.Process{Node: n.Node, Error: "unreachable"}
				} else if !n.serving() {
					p.Problems = problem.List{problem.NotServing.New(string(n.Node), "not serving")}
				}
				list = append(list, p)
			}
			return list, nil
		},
		PlanRestart: func(context.Context) error {
			for _, n := range c.nodes {
				n.RestartDue = true
			}
			return answer()
		},
		RestartNode: func(ctx context.Context, req api.RestartRequest) error {
			if lose := c.loseRequest; lose != nil {
				c.loseRequest = nil
				lose()
				return errors.New("the request was lost")
			}
			return errors.Join(c.restart(ctx, req.Node), errors.New("the reply was lost"))
		},
		BeginMaintenance: func(context.Context, api.NodeMaintenanceRequest) (api.NodeMaintenance, error) {
			return api.NodeMaintenance{}, answer()
		},
		SafeToStop: func(context.Context, string) (api.Consequences, error) {
			return api.Consequences{Reasons: c.unsafe}, answer()
		},
		SpreadAddresses: func(context.Context, api.SpreadRequest) (api.Spread, error) { return api.Spread{}, answer() },
	}
}

// run runs the command, and checks its error and the restarts so far.
func (c *fakeCluster) run(ctx context.Context, o Options, fails, restarted string) {
	c.t.Helper()
	o.Timeout, o.Progress = time.Minute, func(string) {}
	_, err := Run(ctx, c.endpoints(), o)
	if (err == nil) != (fails == "") || !strings.Contains(fmt.Sprint(err), fails) || fmt.Sprint(c.restarted) != restarted {
		c.t.Errorf("restarted %v, with the error %v; want %s and %q", c.restarted, err, restarted, fails)
	}
}

// TestResume kills the command at each second of a run. Resuming must restart every node exactly once.
func TestResume(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for after := time.Second; after < 100*time.Second; after += time.Second {
			c := newFakeCluster(t)
			ctx, cancel := context.WithTimeout(t.Context(), after)
			_, _ = Run(ctx, c.endpoints(), Options{Timeout: time.Minute, Progress: func(string) {}}) // the last ones finish
			cancel()
			time.Sleep(time.Until(c.nodes[0].up))
			c.run(t.Context(), Options{Resume: true}, "", "[n2 n3 n1]")
		}
	})
}

// TestStopsAtProblem checks that a problem which only the restarted node reports stops the run, as
// does a node that is not safe to stop, unless the administrator overrides them.
func TestStopsAtProblem(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.nodes[1].problem, c.nodes[2].problem = problem.CheckFailed, problem.SettingsDiffer
		c.run(t.Context(), Options{}, "node n2 reports: it has a problem (check-failed)", "[n2]")
		c.run(t.Context(), Options{Resume: true}, "no node was restarted", "[n2]")
		c.unsafe = []string{"group 0 would lose quorum"}
		o := Options{Resume: true, Ignore: []problem.Kind{problem.CheckFailed}}
		c.run(t.Context(), o, "would lose quorum", "[n2]")
		o.Force = true
		c.run(t.Context(), o, "", "[n2 n3 n1]")
	})
}

// TestGiveUpAfter checks that each wait ends early with its reason, and that a patient run then restarts only the other nodes.
func TestGiveUpAfter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, o := newFakeCluster(t), Options{GiveUpAfter: 5 * time.Second}
		c.nodes[1].Problems.Add(problem.CheckFailed, "n2", "it has a problem")
		c.run(t.Context(), o, "waited 5s for the cluster to be well: node n2 reports: it has a problem", "[]")
		c.nodes[1].Problems, c.unsafe = nil, []string{"group 0 would lose quorum"}
		c.run(t.Context(), o, "waited 5s for node n2 to be safe to stop", "[]")
		c.unsafe = nil
		c.run(t.Context(), o, "waited 5s for node n2 to return: unreachable", "[n2]")
		c.run(t.Context(), Options{Resume: true}, "", "[n2 n3 n1]")
	})
}

// TestResumeCuresNode lets a node return with a fault of its own. Resuming must wait while its settings
// are unchanged. Once they have changed, it must restart that node first, and only once in each run.
func TestResumeCuresNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, resume := newFakeCluster(t), Options{Resume: true}
		n2 := c.nodes[1]
		n2.problem = problem.NotServing
		c.run(t.Context(), Options{}, "(not-serving)", "[n2]")
		c.run(t.Context(), resume, "no node was restarted", "[n2]")

		n2.Changed = []string{"nfs.tls_cert"}
		staysChanged := Options{Resume: true, Exec: func(ctx context.Context, node cluster.NodeID) error {
			err := c.restart(ctx, node)
			n2.Changed = []string{"nfs.tls_cert"}
			return err
		}}
		c.run(t.Context(), staysChanged, "after the restart of node n2", "[n2 n2]")

		n2.Problems.Add(problem.DataDegraded, "main", "degraded")
		c.run(t.Context(), resume, "(data-degraded)", "[n2 n2]")

		n2.Problems, n2.problem = n2.Problems[:1], ""
		n2.Problems.Add(problem.AddressUnserved, "192.0.2.1/24", "unserved")
		c.run(t.Context(), resume, "", "[n2 n2 n2 n3 n1]")
	})
}

// TestCurableNodeComesFirst gives the node that answers, which would come last, a fault and new settings.
func TestCurableNodeComesFirst(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.nodes[0].Problems.Add(problem.CheckFailed, "n1", "its old key is missing")
		c.nodes[0].Changed = []string{"nfs.tls_key"}
		c.run(t.Context(), Options{}, "", "[n1 n2 n3]")
	})
}

// TestExpiringCertificate checks that the warning about a certificate that is still valid holds up no restart.
func TestExpiringCertificate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.nodes[1].problem = problem.CertificateExpiring
		c.run(t.Context(), Options{}, "", "[n2 n3 n1]")
	})
}

// TestNoSpareSpace checks that a lack of space for repairs holds up no restart, whether the nodes report it
// before or after their restart, or the status of the node that answers has it.
func TestNoSpareSpace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		for _, n := range c.nodes {
			n.Problems.Add(problem.NoSpareSpace, "any", "space is missing")
			n.problem = problem.NoSpareSpace
		}
		s := survey{self: "n1", problems: c.nodes[0].Problems}
		if err := s.trouble(nil, nil); err != nil {
			t.Errorf("the status holds up the restart: %v", err)
		}
		c.run(t.Context(), Options{}, "", "[n2 n3 n1]")
	})
}

// TestMissingVoters checks that a lack of voters holds up no restart, which may be what cures it.
func TestMissingVoters(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		for _, n := range c.nodes {
			n.Problems.Add(problem.VotersMissing, "0", "voters are missing")
			n.problem = problem.VotersMissing
		}
		c.run(t.Context(), Options{}, "", "[n2 n3 n1]")
	})
}

// TestInvalidCertificate checks that an invalid certificate on another node holds up a restart only if it stops clients.
func TestInvalidCertificate(t *testing.T) {
	critical := problem.CertificateInvalid.New("n2", "it has expired")
	for _, p := range []problem.Problem{critical, critical.AsWarning()} {
		s := survey{self: "n1", processes: []api.Process{{Node: "n1"}, {Node: "n2", Problems: problem.List{p}}}}
		if err := s.trouble(nil, nil); (err != nil) != (p.Severity == problem.Critical) {
			t.Errorf("with the severity %v: got %v", p.Severity, err)
		}
	}
}

// TestProgressWhileOwnNodeRestarts checks that the command does not blame the machine on which it runs while its server is away.
func TestProgressWhileOwnNodeRestarts(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var shown string
		o := Options{Timeout: time.Minute, Progress: func(line string) { shown += line + "\n" }}
		err := RestartOne(t.Context(), newFakeCluster(t).endpoints(), "n1", o)
		if err != nil || strings.Contains(shown, "must run on") || !strings.Contains(shown, "n1 to return: the server that this command uses") {
			t.Errorf("got the error %v, and the progress\n%s", err, shown)
		}
	})
}

// TestProgressCountsNodes lets the second of three nodes return with a problem, and then resumes the run. Each line
// must give its node's place among all three, and a wait must be shown when it begins and later with its reason.
func TestProgressCountsNodes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		expect := func(o Options, lines ...string) {
			t.Helper()
			shown := "\n"
			o.Timeout, o.Progress = time.Minute, func(line string) { shown += line + "\n" }
			_, err := Run(t.Context(), c.endpoints(), o)
			shown += fmt.Sprint(err)
			rest := shown
			for _, line := range lines {
				at := strings.Index(rest, "\n"+line)
				if at < 0 {
					t.Fatalf("%q is missing or out of order in%s", line, shown)
				}
				rest = rest[at+1:]
			}
		}
		c.nodes[2].problem = problem.CheckFailed
		expect(Options{},
			"waiting for the cluster to be well\n",
			"1 of 3: waiting for node n2 to be safe to stop\n",
			"1 of 3: restarting node n2\n",
			"1 of 3: waiting for node n2 to return\n",
			"1 of 3: waiting for node n2 to return: unreachable\n",
			"2 of 3: restarting node n3\n",
			"2 of 3: waiting for the cluster to be well after the restart of node n3: node n3 reports: it has a problem",
			"the restart has stopped after 1 of 3 nodes")
		c.nodes[2].Problems = nil
		expect(Options{Resume: true}, "resuming after 2 of 3 nodes\n", "3 of 3: restarting node n1\n", "waiting for the addresses to be spread\n")
	})
}

// TestRestartOne checks that only the chosen node restarts, and only once it is safe to stop.
func TestRestartOne(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, o := newFakeCluster(t), Options{Timeout: time.Minute, Progress: func(string) {}}
		c.unsafe = []string{"group 0 would lose quorum"}
		err := RestartOne(t.Context(), c.endpoints(), "n3", o)
		if err == nil || len(c.restarted) > 0 {
			t.Errorf("restarted %v while that was not safe, with the error %v", c.restarted, err)
		}
		c.unsafe = nil
		err = RestartOne(t.Context(), c.endpoints(), "n3", o)
		if err != nil || fmt.Sprint(c.restarted) != "[n3]" || !c.nodes[2].serving() {
			t.Errorf("restarted %v, with the error %v; want n3 to serve again", c.restarted, err)
		}
	})
}

// TestSecondFailure loses the request to restart a node while another node fails. The request must not
// be repeated until that one serves again.
func TestSecondFailure(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.loseRequest = func() { c.nodes[2].up = time.Now().Add(10 * time.Second) }
		c.run(t.Context(), Options{}, "", "[n2 n3 n1]")
	})
}

// TestResumeBeforeFirstNode stops a run while it waits for the cluster to be well. Resuming it must restart every node.
func TestResumeBeforeFirstNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.nodes[1].Problems.Add(problem.CheckFailed, "", "it has a problem")
		c.run(t.Context(), Options{}, "no node was restarted", "[]")
		c.nodes[1].Problems = nil
		c.run(t.Context(), Options{Resume: true}, "", "[n2 n3 n1]")
	})
}
