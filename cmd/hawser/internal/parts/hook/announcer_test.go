package hook

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/internal/wait"
)

// A site has announcers on a simulated network. The test changes it only while it holds mu, which it releases to let time pass.
type site struct {
	t              *testing.T
	mu             sync.Mutex
	nodes          []*siteNode
	problems       problem.List // that every node reports
	delivered      []string
	calls, surveys int
}

type siteNode struct {
	name      cluster.NodeID
	announcer *Announcer // nil while the node is stopped
	cancel    context.CancelFunc
	program   string
	problems  problem.List  // that only this node reports
	runTime   time.Duration // of its program
	hang      chan struct{} // if set, its status waits until this is closed

	cutOff bool
}

var (
	nodeDown = problem.List{problem.NodeDown.New("n1", "down")}
	noLeader = problem.List{problem.NoLeader.New("0", "no leader")}
)

// simulateSite runs a test on three nodes that have announced that all is well.
func simulateSite(t *testing.T, test func(s *site, n1, n2, n3 *siteNode)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t}
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, name := range []cluster.NodeID{"n1", "n2", "n3"} {
			s.nodes = append(s.nodes, &siteNode{name: name, program: "/hook"})
		}
		for _, n := range slices.Backward(s.nodes) {
			s.start(n)
			s.expect(time.Second / 7) // so that no two timers expire together
		}
		s.expect(time.Minute, "n1 ok")
		test(s, s.nodes[0], s.nodes[1], s.nodes[2])
	})
}

// state returns a copy of a node for a goroutine other than the test's.
func (s *site) state(n *siteNode) siteNode {
	s.mu.Lock()
	defer s.mu.Unlock()
	return *n
}

func (s *site) start(n *siteNode) {
	a := NewAnnouncer(AnnouncerConfig{
		Node: n.name, Cluster: func() string { return "lab" }, Logger: slog.New(slog.DiscardHandler),
		Program:  func() (string, time.Duration) { return s.state(n).program, 30 * time.Second },
		Problems: func() problem.List { return s.status(n) },
		Peers:    func() []Peer { return s.peers(n) },
	})
	a.program.find = func(path string) (string, error) { return path, nil }
	a.execute = func(ctx context.Context, _ string, _, _ []string, input io.Reader) result {
		if !wait.Sleep(ctx, s.state(n).runTime) {
			return result{err: context.Cause(ctx)}
		}
		return result{err: s.deliver(input)}
	}
	ctx, cancel := context.WithCancel(s.t.Context())
	n.announcer, n.cancel = a, cancel
	go a.Run(ctx)
}

func (n *siteNode) stop() {
	n.cancel()
	n.announcer = nil
}

func (s *site) status(n *siteNode) problem.List {
	state := s.state(n)
	if state.hang != nil {
		<-state.hang
	}
	own := state.announcer.Problems()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.surveys++
	return slices.Concat(s.problems, n.problems, own)
}

func (s *site) peers(from *siteNode) (peers []Peer) {
	for _, to := range s.nodes {
		if to != from {
			ask := func(_ context.Context, q Question) (Answer, error) { return s.call(s.state(from), s.state(to), q) }
			peers = append(peers, Peer{Node: to.name, Ask: ask})
		}
	}
	return peers
}

func (s *site) call(from, to siteNode, q Question) (decoded Answer, _ error) {
	s.mu.Lock()
	s.calls++
	s.mu.Unlock()
	if to.announcer == nil || from.cutOff != to.cutOff {
		return Answer{}, errors.New("no route")
	}
	answer, err := to.announcer.Answer(q)
	if err != nil {
		return Answer{}, err
	}
	encoded, _ := json.Marshal(answer) // Unmarshal then fails too
	err = json.Unmarshal(encoded, &decoded)
	return decoded, err
}

func (s *site) deliver(input io.Reader) error {
	var news announcement
	if err := json.NewDecoder(input).Decode(&news); err != nil {
		return err
	}
	line := fmt.Sprint(news.Node, " ", news.Status)
	for _, f := range news.Begun {
		line += " +" + string(f.Kind)
	}
	for _, f := range news.Ended {
		line += " -" + string(f.Kind)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delivered = append(s.delivered, line)
	return nil
}

// expect lets some time pass, in which exactly some announcements must arrive. They are sorted.
func (s *site) expect(d time.Duration, want ...string) {
	s.t.Helper()
	s.mu.Unlock()
	time.Sleep(d)
	synctest.Wait()
	s.mu.Lock()
	slices.Sort(s.delivered)
	if !slices.Equal(s.delivered, want) {
		s.t.Fatalf("got the announcements %q, want %q", s.delivered, want)
	}
	s.delivered = nil
}

// TestChangesAreAnnouncedOnce checks that one node announces the lasting changes of any node's problems, and nothing else.
func TestChangesAreAnnouncedOnce(t *testing.T) {
	simulateSite(t, func(s *site, _, _, n3 *siteNode) {
		s.problems = noLeader
		s.expect(surveyEvery)
		s.problems = nil
		s.expect(time.Minute)

		n3.program = ""
		n3.problems = problem.List{problem.LogBlocked.New("n3", "1 line")}
		s.expect(2*surveyEvery, "n1 warning +log-blocked")
		n3.problems = nil
		s.expect(surveyEvery)
		n3.problems = problem.List{problem.LogBlocked.New("n3", "2 lines")}
		s.expect(time.Minute)

		n3.problems = nil
		s.expect(surveyEvery)
		s.problems = noLeader // before the end of the warning is confirmed
		s.expect(time.Minute, "n1 critical +no-leader -log-blocked")
		s.problems = nil
		s.expect(2*surveyEvery, "n1 ok -no-leader")
	})
}

// TestDutyPassesOn stops and starts nodes. Each successor must continue from the last announcement, even when it is alone.
func TestDutyPassesOn(t *testing.T) {
	simulateSite(t, func(s *site, n1, n2, _ *siteNode) {
		n1.stop()
		s.problems = nodeDown
		s.expect(3*surveyEvery, "n2 warning +node-down")
		n2.stop()
		s.problems = slices.Concat(nodeDown, noLeader)
		s.expect(3*surveyEvery, "n3 critical +no-leader")
		s.start(n2)
		s.expect(time.Second / 11)
		s.start(n1)
		s.expect(2 * time.Minute)
		s.problems = nil
		s.expect(time.Minute, "n1 ok -no-leader -node-down")
	})
}

// TestCrashLoopHidesNothing restarts the first node so often that it never completes two surveys.
func TestCrashLoopHidesNothing(t *testing.T) {
	simulateSite(t, func(s *site, n1, _, _ *siteNode) {
		s.expect(surveyEvery / 2) // the second node then asks halfway through each pause of the first
		s.problems = nodeDown
		n1.stop()
		s.start(n1)
		s.expect(19*time.Second, "n2 warning +node-down")
		n1.stop()
		s.start(n1)
		s.expect(19 * time.Second)
	})
}

// TestSlowRunIsNotRepeated lets the first node come back on duty while its successor's program still runs.
func TestSlowRunIsNotRepeated(t *testing.T) {
	simulateSite(t, func(s *site, n1, n2, _ *siteNode) {
		n1.stop()
		s.start(n1)
		s.problems, n2.runTime = nodeDown, 29*time.Second
		s.expect(2*time.Minute, "n2 warning +node-down")
	})
}

// TestPartitionIsAnnounced checks that both sides announce their views, and that one announcement ends both.
func TestPartitionIsAnnounced(t *testing.T) {
	simulateSite(t, func(s *site, n1, n2, _ *siteNode) {
		n1.cutOff, n1.problems, n2.problems = true, noLeader, nodeDown
		s.expect(time.Minute, "n1 critical +no-leader", "n2 warning +node-down")
		n1.cutOff, n1.problems, n2.problems = false, nil, nil
		s.expect(time.Minute, "n1 ok -no-leader -node-down")
	})
}

// TestFailingProgramPassesTheDutyOn lets the first node's program hang. The next node must announce the
// change and that failure, and the retries must announce nothing until the program works.
func TestFailingProgramPassesTheDutyOn(t *testing.T) {
	simulateSite(t, func(s *site, n1, _, _ *siteNode) {
		s.problems, n1.runTime = noLeader, time.Hour
		s.expect(80*time.Second, "n2 critical +no-leader +health-hook-failing")
		s.expect(12 * time.Minute)
		n1.runTime = 0
		s.expect(12*time.Minute, "n1 critical -health-hook-failing")
	})
}

// TestAnnouncementIsRetried lets the programs of all nodes fail for a while. The change must then still arrive.
func TestAnnouncementIsRetried(t *testing.T) {
	simulateSite(t, func(s *site, n1, n2, n3 *siteNode) {
		n2.program, n3.program = "", ""
		s.problems, n1.runTime = noLeader, time.Hour
		s.expect(12 * time.Minute)
		n1.runTime = 0
		s.expect(6*time.Minute, "n1 critical +no-leader")
	})
}

// TestSilentNodeIsNotWell checks that a status that hangs is announced.
func TestSilentNodeIsNotWell(t *testing.T) {
	simulateSite(t, func(s *site, n1, _, _ *siteNode) {
		n1.hang = make(chan struct{})
		s.expect(time.Minute, "n1 warning +node-unreachable")
		close(n1.hang)
		s.expect(time.Minute, "n1 ok -node-unreachable")
	})
}

// TestIdleCost checks that a round costs one status and at most two calls for each node, and nothing without a hook.
func TestIdleCost(t *testing.T) {
	simulateSite(t, func(s *site, n1, n2, n3 *siteNode) {
		s.calls, s.surveys = 0, 0
		s.expect(surveyEvery)
		n1.program, n2.program, n3.program = "", "", ""
		s.expect(time.Minute)
		if s.calls != 4 || s.surveys != 3 {
			s.t.Errorf("got %d calls and %d statuses, want 4 and 3", s.calls, s.surveys)
		}
	})
}

// TestNamesReachTheProgramAsData runs a real program for a problem that quotes a long name with a shell's syntax and a NUL.
func TestNamesReachTheProgramAsData(t *testing.T) {
	program := filepath.Join(t.TempDir(), "the hook")
	a := NewAnnouncer(AnnouncerConfig{Node: "n1", Program: func() (string, time.Duration) { return program, 0 }, Logger: slog.New(slog.DiscardHandler)})
	if list := a.Problems(); len(list) != 1 || strings.Contains(list[0].Text, program) {
		t.Errorf("got %q, want a missing program without its path", list.Texts())
	}
	script := "#!/bin/sh\n" + `{ printf '%s\n' "$*|$HAWSER_HOOK_STATUS|$HAWSER_HOOK_CLUSTER|$HAWSER_HOOK_NODE|$HAWSER_HOOK_SUMMARY"; cat; } >"$0.out"`
	if err := os.WriteFile(program, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	name := "$(echo a);'\x00\n" + strings.Repeat("x", 200<<10)
	clash := finding{Problem: problem.ClientNameClash.New("c", "%s", name), Node: "n2"}
	a.announce(t.Context(), program, testtier.Guard, newAnnouncement("lab", "n1", record{}, byKey([]finding{clash})))
	out, err := os.ReadFile(program + ".out")
	if err != nil {
		t.Fatalf("%v; the run has failed with %v", err, a.failure)
	}
	line, input, _ := strings.Cut(string(out), "\n")
	if want := "warning|warning|lab|n1|$(echo a);'  " + strings.Repeat("x", 187); line != want {
		t.Errorf("got %q, want %q", line, want)
	}
	var news announcement
	if err := json.Unmarshal([]byte(input), &news); err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(news.Begun, []finding{clash}) || news.Ended == nil {
		t.Errorf("the program has read %.300s", input)
	}
}
