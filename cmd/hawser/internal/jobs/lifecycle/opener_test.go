package lifecycle

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func TestSkippedEntryNamesItsClient(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1")
	f.open("a/f")
	w := f.worker()
	w.Client = func(id uint64) string { return fmt.Sprint("client ", id) }
	const want = "open for writing or locked by client 1"
	if e, err := w.Preview(t.Context(), f.spec); len(e) != 1 || e[0].Reason != want {
		t.Errorf("got %+v and %v, want the reason %q", e, err, want)
	}
}

// TestRuleNamesLostClose lets each kind of rule meet a recorded open. The rule must name the file and its client,
// but only after openPatience, and only while no node has the file in use.
func TestRuleNamesLostClose(t *testing.T) {
	for _, rule := range []Rule{{Keep: 1}, {PurgeAfter: openPatience / 4}} {
		f := newFixture(t, rule, "a/other=1")
		f.open("a/f")
		expect := func(want string) {
			t.Helper()
			f.check(f.attempt())
			if r := All(f.View())[0]; r.Activity != want || r.AwaitsClose() != (want != "") {
				t.Errorf("%+v: got the activity %q, want %q", rule, r.Activity, want)
			}
		}
		f.sleep(openPatience / 2)
		expect("")
		f.sleep(openPatience)
		expect(`waiting for the close of "/main/run/a/f" by client 0000000000000001`)
		f.dirty = map[cluster.Ino]bool{f.ino("a/f"): true}
		expect("")
	}
}

// TestRulesWaitForReclaims checks that no rule deletes while clients may still reclaim their opens after a
// recovery, and that the rule's job runs again soon.
func TestRulesWaitForReclaims(t *testing.T) {
	for _, rule := range bothKinds {
		f := newFixture(t, rule, "a=1")
		w := f.worker()
		w.Reclaiming = func() bool { return true }
		f.held = time.Minute
		f.check(f.attemptWith(w))
		f.expect("a")
		if j, _ := f.View().Job(f.spec.key()); j.State != volume.JobActive || timeOf(j.Due).Sub(f.now).Round(time.Second) != minInterval {
			t.Errorf("the waiting job is %+v", j)
		}
		w.Reclaiming = func() bool { return false }
		f.check(f.attemptWith(w))
		f.expect("")
	}
}

// TestWhichOpensAreNamed checks that a rule does not suggest closing a file that a node has in use, that
// has a lock, or about which the nodes have not answered. An old mtime must not make a file count as idle.
func TestWhichOpensAreNamed(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1})
	f.open("a/f")
	file, w := f.ino("a/f"), f.worker()
	w.Client = func(id uint64) string { return fmt.Sprint("host ", id) }
	var used bool
	var failure error
	w.InUse = func(_ context.Context, inos []cluster.Ino) (map[cluster.Ino]bool, error) {
		return map[cluster.Ino]bool{inos[0]: used}, failure
	}
	expect := func(want string) {
		t.Helper()
		f.check(f.attemptWith(w))
		if got := All(f.View())[0].Activity; got != want {
			t.Errorf("got the activity %q, want %q", got, want)
		}
	}
	f.setAttr("a/f", cluster.SetAttr{Mask: cluster.SetMtime, Mtime: 1})
	f.sleep(openPatience / 2)
	expect("")
	f.sleep(openPatience)
	expect(`waiting for the close of "/main/run/a/f" by host 1`)
	used = true
	expect("")
	used, failure = false, cluster.EIO
	expect("")
	failure = nil
	f.must(volume.Lock{Ino: file, Client: 1, End: 1, State: &volume.State{Other: volume.StateID{2}, Kind: volume.StateLock, Client: 1}})
	expect("")
}

// TestRuleRecallsDelegations has an entry with two delegated files and one that is open for reading. The rule must recall
// only the delegations, report a failed recall, and name none of these files as one whose close may be lost.
func TestRuleRecallsDelegations(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1}, "a/f=1", "a/g=1", "a/read=1")
	delegated := []cluster.Ino{f.ino("a/f"), f.ino("a/g")}
	const both = volume.ShareRead | volume.ShareWrite
	for i, ino := range delegated {
		f.putState(ino, volume.State{Other: volume.StateID{1, byte(i)}, Kind: volume.StateDelegation, Client: 1, Access: both, Deny: both})
	}
	f.putState(f.ino("a/read"), volume.State{Other: volume.StateID{2}, Kind: volume.StateOpen, Client: 1, Access: volume.ShareRead})
	f.sleep(openPatience)
	var recalled []cluster.Ino
	f.before = func(c fsm.Body) error {
		if recall, ok := c.(volume.RecallDelegations); ok {
			recalled = append(recalled, recall.Ino)
		}
		return nil
	}
	f.run("a")
	slices.Sort(recalled)
	if activity := All(f.View())[0].Activity; !slices.Equal(recalled, delegated) || activity != "" {
		t.Errorf("the rule has recalled %v of %v, and has the activity %q", recalled, delegated, activity)
	}
	f.failOnce(volume.KindRecallDelegations)
	f.expectFailure(cluster.EIO.Error())
}

func (f *fixture) putState(ino cluster.Ino, s volume.State) {
	f.Helper()
	_, err := rollbackVolume{f}.propose(f.Context(), volume.PutState{Ino: ino, State: s})
	f.check(err)
}

// TestIdleOpensAreBounded checks that a pass remembers a limited number of files that have just reached openPatience.
func TestIdleOpensAreBounded(t *testing.T) {
	f := newFixture(t, Rule{Keep: 1})
	f.open("f")
	a, _ := f.View().Inode(f.ino("f"))
	p := f.newPass()
	p.now = a.Ctime + cluster.Time(openPatience)
	for range maxIdleOpens + 1 {
		p.noteIdleOpen("f", &a)
	}
	if len(p.idleOpens) != maxIdleOpens {
		t.Errorf("the pass remembers %d files", len(p.idleOpens))
	}
}
