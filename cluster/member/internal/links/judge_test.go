package links

import (
	"testing"
	"time"
)

// A prober feeds a Reach with probes whose timeout is a second.
type prober struct {
	Reach
	now time.Time
}

func (p *prober) fail(n int) {
	for range n {
		began := p.now
		p.now = p.now.Add(time.Second)
		p.Failed(began, p.now, time.Second)
	}
}

// recover answers probes, each after a delay, and returns how many the link needs to work again.
func (p *prober) recover(delay time.Duration) (answers int) {
	for ; p.Broken(); answers++ {
		began := p.now
		p.now = p.now.Add(delay)
		p.Answered(began, p.now, time.Second)
	}
	return answers
}

// TestReach breaks a link repeatedly. It must recover quickly only if it answers promptly and has
// not just broken, and it is flapping from the third break until it has worked for a minute.
func TestReach(t *testing.T) {
	p := prober{now: time.Unix(1e9, 0)}
	p.fail(1)
	if p.Broken() {
		t.Fatal("one lost probe breaks the link")
	}
	for i, step := range []struct {
		workedFor, delay time.Duration
		answers          int
		flapping         bool
	}{
		{0, time.Millisecond, promptAnswers, false},
		{time.Second, time.Millisecond, steadyAnswers, false},
		{2 * time.Minute, time.Millisecond, promptAnswers, true},
		{time.Hour, time.Second / 2, steadyAnswers, false},
	} {
		p.now = p.now.Add(step.workedFor)
		p.fail(2)
		answers := p.recover(step.delay)
		if answers != step.answers || p.Flapping(p.now) != step.flapping || p.Flapping(p.now.Add(flapQuiet)) {
			t.Errorf("break %d: recovered after %d answers, flapping %v; want %+v", i, answers, p.Flapping(p.now), step)
		}
	}
}

// TestRestartsAreNoFlaps restarts a node several times. Each time one answer must suffice.
func TestRestartsAreNoFlaps(t *testing.T) {
	p := prober{now: time.Unix(1e9, 0)}
	for range 2 * flapBreaks {
		p.fail(2)
		p.Excuse()
		answers := p.recover(time.Second / 2)
		if answers != 1 || p.Flapping(p.now) {
			t.Fatalf("recovered after %d answers, flapping %v", answers, p.Flapping(p.now))
		}
	}
}

// TestWidth checks that two lost probes make a link narrow, unless real work has arrived meanwhile
// in the same direction.
func TestWidth(t *testing.T) {
	var w Width
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	for i := range int64(3) {
		w.Arrived(Outbound, at(10+i))
		w.Failed(Outbound, at(10+i))
	}
	if w.Doubtful() {
		t.Error("a congested link is in doubt")
	}
	w.Arrived(Outbound, at(30))
	for i, want := range []bool{false, true} {
		w.Failed(Inbound, at(20))
		if w.Narrow() != want {
			t.Errorf("after %d lost probes, narrow is %v", i+1, w.Narrow())
		}
	}
	w.Passed(at(40))
	if w.Narrow() || !w.Proven().Equal(at(40)) {
		t.Errorf("after a probe has passed: %+v", w)
	}
}

// TestLoss checks that only a lasting loss of at least 2% counts, and that the warning ends.
func TestLoss(t *testing.T) {
	var l Loss
	for _, step := range []struct {
		intervals  int
		sent, lost uint32
		steady     bool
	}{
		{20, 0, 0, false},
		{20, 1000, 19, false},
		{4, 100, 50, false},
		{8, 100, 0, false},
		{5, 1000, 20, true},
		{5, 1000, 0, true},
		{1, 1000, 0, false},
	} {
		for range step.intervals {
			l.Observe(step.sent, step.lost)
		}
		if l.Steady() != step.steady {
			t.Errorf("after %+v, steady is %v", step, l.Steady())
		}
	}
}

// TestObstructs checks for all patterns of links among three nodes, and many among five, that the
// voters which do not withdraw include one that can lead, if any can.
func TestObstructs(t *testing.T) {
	for _, nodes := range []ids{names(3), names(5)} {
		links, withdrawals := len(nodes)*(len(nodes)-1), 0
		for bits := uint64(0); bits < 1<<links; bits += 1 + 1<<links/1021 {
			reports := make([]Report, len(nodes))
			for i, id := range nodes {
				reports[i].Node = id
				for _, l := range pattern(nodes, bits) {
					if l.From == id {
						reports[i].Unreachable = append(reports[i].Unreachable, l.To)
					}
				}
			}
			g := NewGraph(nodes, nodes, reports[0], reports[1:])
			for _, id := range nodes {
				if !g.Obstructs(id, 0, nodes) {
					continue
				}
				withdrawals++
				if g.hub == "" || g.hub == id {
					t.Fatalf("with %v broken, %s withdraws although the hub is %q", pattern(nodes, bits), id, g.hub)
				}
			}
		}
		if withdrawals == 0 {
			t.Errorf("none of %d nodes ever withdraws", len(nodes))
		}
	}
}
