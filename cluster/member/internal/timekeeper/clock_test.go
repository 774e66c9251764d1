package timekeeper

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/problem"
)

const (
	day  = 24 * time.Hour
	leap = 60 * day
)

// A site is a cluster of clocks, all of voters. The bubble's time is the true one.
type site struct {
	*testing.T
	ids   []cluster.NodeID
	nodes []*node
}

type node struct {
	*Clock // nil while it is stopped
	dir    string
	wrong  time.Duration // the error of its machine's clock
}

func simulate(t *testing.T, size int, play func(*site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{T: t}
		for i := range size {
			s.ids, s.nodes = append(s.ids, cluster.NodeID(fmt.Sprint("n", i+1))), append(s.nodes, &node{dir: t.TempDir()})
		}
		s.start(s.nodes...)
		s.run(time.Minute)
		play(s)
	})
}

func (s *site) start(nodes ...*node) {
	for _, n := range nodes {
		n.Clock = New(func() cluster.Time { return cluster.Time(time.Now().Add(n.wrong).UnixNano()) })
		if err := n.Load(n.dir); err != nil {
			s.Fatal(err)
		}
	}
}

func (s *site) stop(nodes ...*node) {
	for _, n := range nodes {
		if err := n.Save(n.dir); err != nil {
			s.Fatal(err)
		}
		n.Clock = nil
	}
}

func (s *site) setClocks(wrong time.Duration) {
	for _, n := range s.nodes {
		n.wrong = wrong
	}
}

func (s *site) peers(i int) Peers {
	return Peers{Self: s.ids[i], Nodes: s.ids, Voters: s.ids, Ask: func(_ context.Context, id cluster.NodeID) (Reading, error) {
		n := s.nodes[slices.Index(s.ids, id)]
		if n.Clock == nil {
			return Reading{}, cluster.EAGAIN
		}
		return n.Read(id), nil
	}}
}

// run compares the clocks for a time, as seldom as counts in full.
func (s *site) run(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(2 * Interval) {
		for i, n := range s.nodes {
			if n.Clock != nil {
				n.Compare(s.Context(), s.peers(i))
			}
		}
	}
}

// want checks how far the times of all running nodes are ahead of the true one.
func (s *site) want(now, confirmed time.Duration) {
	s.Helper()
	for i, n := range s.nodes {
		if n.Clock == nil {
			continue
		}
		gotNow, gotConfirmed := time.Until(time.Unix(0, int64(n.Now()))), time.Until(time.Unix(0, int64(n.Confirmed())))
		if gotNow != now || gotConfirmed != confirmed {
			s.Fatalf("the times of %s are off by %v and %v, want %v and %v", s.ids[i], gotNow, gotConfirmed, now, confirmed)
		}
	}
}

// wantProblems checks the texts that the first node reports, each by a part.
func (s *site) wantProblems(parts ...string) {
	s.Helper()
	got := s.nodes[0].Problems(s.ids[0]).Texts()
	if !slices.EqualFunc(got, parts, strings.Contains) {
		s.Fatalf("got the problems %q, want %q", got, parts)
	}
}

// TestMinorityIsIgnored checks that one wrong clock of three moves no time, at once or after the time that a jump must last.
func TestMinorityIsIgnored(t *testing.T) {
	for wrong, text := range map[time.Duration]string{3 * time.Hour: "n2 is 3h0m0s ahead of", -time.Hour: "n2 is 1h0m0s behind"} {
		simulate(t, 3, func(s *site) {
			s.nodes[1].wrong = wrong
			s.want(0, 0)
			s.run(wrong.Abs() + time.Hour)
			s.want(0, 0)
			s.wantProblems(text)
		})
	}
}

// TestTwoClocksDisagree checks that neither of two clocks wins, and that the one behind holds deletions back only while it is.
func TestTwoClocksDisagree(t *testing.T) {
	simulate(t, 2, func(s *site) {
		s.nodes[0].wrong = time.Hour
		s.run(3 * time.Hour)
		s.want(0, 0)
		s.nodes[0].wrong = -2 * time.Hour
		s.run(3 * time.Hour)
		s.want(0, -2*time.Hour)
		s.wantProblems("n1 is 2h0m0s behind", "too many clocks are behind")
		s.setClocks(0)
		s.run(Interval)
		s.want(0, 0)
	})
}

// TestForwardJump lets all clocks jump ahead. Stamps follow after minutes and deletions after a day,
// and a jump that is taken back before that leaves no trace.
func TestForwardJump(t *testing.T) {
	for _, size := range []int{1, 3} {
		simulate(t, size, func(s *site) {
			s.setClocks(leap)
			s.run(maxStampWait - time.Minute)
			s.want(0, 0)
			if !s.nodes[0].Problems("n1").Has(problem.ClockJump) {
				s.Error("the jump is not reported")
			}
			s.run(time.Hour)
			s.want(leap, 0)
			s.wantProblems("held back by 60 days for another 23h")
			s.setClocks(0)
			s.run(time.Minute)
			s.want(0, 0)
			s.wantProblems()

			s.setClocks(leap)
			s.run(maxWait)
			s.want(leap, 0)
			s.setClocks(2 * leap) // this part has not lasted
			s.run(time.Hour)
			s.want(2*leap, leap)
		})
	}
}

// TestBackwardJump lets a single clock jump back. Stamps follow only when that has lasted, and deletions wait at once.
func TestBackwardJump(t *testing.T) {
	simulate(t, 1, func(s *site) {
		s.setClocks(-leap)
		s.run(maxWait - time.Minute)
		s.want(0, -leap)
		s.run(2 * time.Minute)
		s.want(-leap, -leap)
		s.wantProblems()
	})
}

// TestSmallStepsAreFollowed checks that a correction by seconds causes no wait.
func TestSmallStepsAreFollowed(t *testing.T) {
	simulate(t, 3, func(s *site) {
		for _, wrong := range []time.Duration{3 * time.Second, -2 * time.Second} {
			s.setClocks(wrong)
			s.run(Interval)
			s.want(wrong, wrong)
			s.wantProblems()
		}
	})
}

// TestRestartWithWrongClock restarts nodes with a wrong clock, alone and in both orders with a node whose clock is right.
func TestRestartWithWrongClock(t *testing.T) {
	for _, wrong := range []time.Duration{leap, -leap} {
		for victim := range 2 {
			simulate(t, 3, func(s *site) {
				s.stop(s.nodes[victim])
				s.nodes[victim].wrong = wrong
				s.start(s.nodes[victim])
				s.run(Interval)
				s.want(0, 0)
				s.stop(s.nodes...)
				s.start(s.nodes[:2]...)
				s.run(time.Minute)
				s.start(s.nodes[2])
				s.run(time.Minute)
				s.want(0, 0)
			})
		}
		simulate(t, 1, func(s *site) {
			s.stop(s.nodes...)
			s.setClocks(wrong)
			s.start(s.nodes...)
			s.run(time.Hour)
			s.want(max(wrong, 0), min(wrong, 0))
			s.setClocks(0)
			s.run(Interval)
			s.want(0, 0)
		})
	}
}

// TestOutage stops all nodes. A reboot causes no wait. After a month, deletions wait for a day of
// running time, also if a node has lost its record or all restart meanwhile.
func TestOutage(t *testing.T) {
	simulate(t, 3, func(s *site) {
		s.stop(s.nodes...)
		time.Sleep(10 * time.Minute)
		s.start(s.nodes...)
		s.run(Interval)
		s.want(0, 0)

		s.stop(s.nodes...)
		time.Sleep(30 * day)
		s.nodes[0].dir = t.TempDir()
		for range 2 {
			s.start(s.nodes...)
			s.run(maxWait/2 - time.Minute)
			s.want(0, -30*day)
			s.stop(s.nodes...)
		}
		s.start(s.nodes...)
		s.run(3 * time.Minute)
		s.want(0, 0)
	})
}

// TestAccept checks that the administrator's word on one node ends the wait on all, but only for a time that a majority shows.
func TestAccept(t *testing.T) {
	simulate(t, 3, func(s *site) {
		accept := func() error { return s.nodes[0].Accept(s.Context(), s.peers(0)) }
		s.stop(s.nodes[1:]...)
		s.nodes[0].wrong = leap
		if err := accept(); !errors.Is(err, cluster.EAGAIN) {
			s.Errorf("got %v without a quorum", err)
		}
		s.start(s.nodes[1])
		if err := accept(); !errors.Is(err, cluster.ECONFLICT) {
			s.Errorf("got %v from two clocks that differ", err)
		}
		s.start(s.nodes[2])
		s.run(time.Minute)
		for _, wrong := range []time.Duration{leap, -leap} {
			s.setClocks(wrong)
			if err := accept(); err != nil {
				s.Fatal(err)
			}
			s.run(time.Minute)
			s.want(wrong, wrong)
		}
	})
}

// TestRecordFormat reads and rewrites the golden record, and checks that a damaged one is an error.
func TestRecordFormat(t *testing.T) {
	const golden = "../../../../testdata/golden/v7"
	synctest.Test(t, func(t *testing.T) {
		c, dir := New(nil), t.TempDir()
		if err := errors.Join(c.Load(golden), c.Save(dir)); err != nil {
			t.Fatal(err)
		}
		want, _ := os.ReadFile(filepath.Join(golden, recordFile))
		if got, _ := os.ReadFile(filepath.Join(dir, recordFile)); len(want) == 0 || string(got) != string(want) {
			t.Errorf("wrote %q, want %q", got, want)
		}
		if err := os.WriteFile(filepath.Join(dir, recordFile), want[:10], 0o600); err != nil {
			t.Fatal(err)
		}
		if New(nil).Load(dir) == nil {
			t.Error("a damaged record was loaded")
		}
	})
}
