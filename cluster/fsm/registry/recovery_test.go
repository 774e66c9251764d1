package registry

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// A recoveryFixture is a registry with volume 1 in pool a of the nodes n1 to n3, and n4 in pool b.
type recoveryFixture struct {
	*testing.T
	x   *fixture
	log strings.Builder
}

func newRecoveryFixture(t *testing.T) *recoveryFixture {
	f := &recoveryFixture{T: t, x: open(t)}
	f.do(&InitCluster{UUID: uuid(1), Name: "c"}, nil)
	for i, pool := range []string{"a", "a", "a", "b"} {
		f.do(&PutNode{ID: cluster.NodeID(fmt.Sprint("n", i+1)), PeerAddr: "a:1", Roles: AllRoles, Pool: pool, Incarnation: uuid(uint64(i + 2))}, nil)
	}
	f.do(&CreateVolume{Name: "v", Class: cluster.Class{Copies: 1}, Voters: []cluster.NodeID{"n1"}, Pool: "a"}, nil)
	f.log.Reset()
	return f
}

func (f *recoveryFixture) do(b fsm.Body, want error) {
	f.Helper()
	if _, err := f.x.do(b); !errors.Is(err, want) {
		f.Fatalf("%T%+v: got %v, want %v", b, b, err, want)
	}
	fmt.Fprintf(&f.log, "command %d %x\n", b.Kind(), b.AppendTo(nil))
}

func (f *recoveryFixture) view() View { return View{f.x.m.Reader()} }

func (f *recoveryFixture) step() VolumeStep {
	v, _ := f.view().Volume(1)
	return VolumeStep{ID: 1, Step: v.Move.Step}
}

func (f *recoveryFixture) offer(k KeptReplica) {
	f.Helper()
	f.do(&OfferReplicas{VolumeStep: f.step(), Node: k.Node, Replicas: []KeptReplica{k}}, nil)
}

func (f *recoveryFixture) continueFrom(k KeptReplica) {
	f.Helper()
	f.do(&ContinueVolume{VolumeStep: f.step(), Source: k, Gap: 100}, nil)
}

func (f *recoveryFixture) want(held bool, newer int) {
	f.Helper()
	if r := f.view().Recovery(1); r.Held != held || len(r.Newer()) != newer {
		f.Fatalf("want held=%v and %d newer replicas, got %+v", held, newer, r)
	}
}

func replicaAt(node cluster.NodeID, term, index uint64) KeptReplica {
	return KeptReplica{Node: node, Term: term, Index: index, Newest: 7, Voters: []cluster.NodeID{"n1", "n2", "n3"}}
}

// TestRecoveryHold continues a volume from n1, and checks which further offers end its hold.
func TestRecoveryHold(t *testing.T) {
	incomplete, otherGroup := replicaAt("n2", 2, 9), replicaAt("n2", 2, 9)
	incomplete.Incomplete, otherGroup.Generation = true, 3
	for name, c := range map[string]struct {
		offer KeptReplica
		held  bool
		newer int
	}{
		"a voter is behind":               {replicaAt("n2", 2, 9), false, 0},
		"a voter is equal":                {replicaAt("n2", 2, 10), false, 0},
		"a longer log of an earlier term": {replicaAt("n2", 1, 99), false, 0},
		"a voter is ahead":                {replicaAt("n2", 2, 11), true, 1},
		"a shorter log of a later term":   {replicaAt("n4", 3, 8), true, 1},
		"another node is behind":          {replicaAt("n4", 2, 9), true, 0},
		"a voter has lost entries":        {incomplete, true, 0},
		"a recovery that was forgotten":   {otherGroup, true, 1},
	} {
		t.Run(name, func(t *testing.T) {
			f := newRecoveryFixture(t)
			f.do(&StopVolume{VolumeStep: f.step()}, nil)
			f.continueFrom(replicaAt("n1", 2, 10))
			f.want(true, 0)
			f.offer(c.offer)
			f.want(c.held, c.newer)
		})
	}
}

// TestRecoveryOfARecoveredVolume checks that a majority of an earlier group proves nothing about a later one.
func TestRecoveryOfARecoveredVolume(t *testing.T) {
	f := newRecoveryFixture(t)
	f.do(&StopVolume{VolumeStep: f.step()}, nil)
	f.continueFrom(replicaAt("n1", 2, 10))
	f.do(&AcceptRecovery{VolumeStep: f.step()}, nil)
	f.do(&StopVolume{VolumeStep: f.step()}, nil)
	f.offer(replicaAt("n3", 2, 9))
	f.continueFrom(replicaAt("n2", 2, 9))
	f.want(true, 0)
}

// TestRecoveryEndsAMove continues a volume that is moving from a node of its new pool.
func TestRecoveryEndsAMove(t *testing.T) {
	f := newRecoveryFixture(t)
	f.do(&MoveVolume{ID: 1, Phase: MoveCopying, To: "b"}, nil)
	f.do(&StopVolume{VolumeStep: f.step()}, nil)
	f.continueFrom(replicaAt("n4", 2, 10))
	if v, _ := f.view().Volume(1); v.Move.Phase != MoveNone || v.Pool != "b" {
		t.Errorf("the volume is %+v", v)
	}
}

// TestRecoverySwitch switches a volume to a newer replica, and compares the commands and records with the golden ones.
func TestRecoverySwitch(t *testing.T) {
	f := newRecoveryFixture(t)
	stop := &StopVolume{VolumeStep: f.step(), Awaited: []cluster.NodeID{"n1"}}
	f.do(stop, nil)
	f.do(stop, cluster.ECONFLICT)
	f.do(&AcceptRecovery{VolumeStep: f.step(), GivenUp: []KeptReplica{replicaAt("n2", 2, 9)}}, cluster.EAGAIN)
	f.offer(replicaAt("n1", 2, 10))
	f.continueFrom(replicaAt("n1", 2, 10))
	first := f.view().Recovery(1)

	moved := KeptReplica{Node: "n4", Term: 3, Index: 20, Voters: []cluster.NodeID{"n4"}}
	f.offer(moved)
	f.do(&AcceptRecovery{VolumeStep: f.step()}, cluster.EEXIST)
	f.continueFrom(moved)
	second := f.view().Recovery(1)
	if v, _ := f.view().Volume(1); v.Pool != "b" || second.Generation <= first.Generation || second.Channel == first.Channel || second.Gap != 200 {
		t.Errorf("after the switch to pool %s: %+v, which follows %+v", v.Pool, second, first)
	}
	f.want(true, 0) // the replaced group has changes of its own
	replaced := KeptReplica{Node: "n1", Generation: first.Generation, Term: 1002, Index: 1 << 40}
	f.offer(replaced)
	f.want(true, 0)
	f.do(&AcceptRecovery{VolumeStep: f.step()}, nil)
	replaced.Node = "n3"
	f.offer(replaced) // it comes late
	f.want(false, 0)
	f.offer(replicaAt("n2", 4, 30))
	f.want(true, 1)
	if !f.view().Recovery(1).Released {
		t.Error("the record does not say that garbage collection has run")
	}

	for _, key := range [][]byte{recoveryKey(1), keyChannels} {
		value, _ := f.view().Get(nil, key)
		fmt.Fprintf(&f.log, "record %x=%x\n", key, value)
	}
	if want, err := os.ReadFile("../../../testdata/golden/v7/recovery.txt"); err != nil || f.log.String() != string(want) {
		t.Errorf("the encoding changed (%v): got\n%swant\n%s", err, &f.log, want)
	}
}

// TestSecondRecoveryKeepsARival checks that a newer replica is not given up by accident after a further recovery.
func TestSecondRecoveryKeepsARival(t *testing.T) {
	f := newRecoveryFixture(t)
	f.do(&StopVolume{VolumeStep: f.step()}, nil)
	f.continueFrom(replicaAt("n1", 2, 10))
	f.offer(replicaAt("n2", 2, 11))
	continued := KeptReplica{Node: "n1", Generation: f.view().Recovery(1).Generation, Term: 1002, Index: 1 << 40, Voters: []cluster.NodeID{"n1"}}
	f.do(&StopVolume{VolumeStep: f.step()}, nil)
	f.continueFrom(continued)
	f.do(&AcceptRecovery{VolumeStep: f.step()}, cluster.EEXIST)
	f.want(true, 0)
	f.do(&AcceptRecovery{VolumeStep: f.step(), GivenUp: []KeptReplica{replicaAt("n2", 2, 11)}}, nil)
	f.want(false, 0)
}

// TestAcceptanceSparesALaterRival checks that a command gives up only the replicas that it names.
func TestAcceptanceSparesALaterRival(t *testing.T) {
	f := newRecoveryFixture(t)
	f.do(&StopVolume{VolumeStep: f.step()}, nil)
	f.continueFrom(replicaAt("n1", 2, 10))
	f.offer(replicaAt("n2", 2, 11))
	accept := &AcceptRecovery{VolumeStep: f.step(), GivenUp: f.view().Recovery(1).Kept}
	f.offer(replicaAt("n3", 2, 99))
	f.do(accept, cluster.EEXIST)
	f.want(true, 2)
}

// TestOfflineRecoveryNeedsAcceptance checks that even all voters are no proof if group 0 may have
// missed a recovery. That one has continued from n4, which had no vote.
func TestOfflineRecoveryNeedsAcceptance(t *testing.T) {
	f := newRecoveryFixture(t)
	f.do(&StopVolume{VolumeStep: f.step(), Offline: true}, nil)
	f.continueFrom(replicaAt("n1", 2, 10))
	f.offer(replicaAt("n2", 2, 10))
	f.offer(replicaAt("n3", 2, 10))
	f.want(true, 0)
	f.offer(KeptReplica{Node: "n4", Generation: 3, Term: 1002, Index: 1 << 40, Voters: []cluster.NodeID{"n4"}})
	f.want(true, 1)
	if f.view().Recovery(1).Released {
		t.Error("garbage collection has run before the newer replica arrived")
	}
}

// TestRecoveryWithTooManyOffers checks that a full list still takes the newest replica and those of voters.
func TestRecoveryWithTooManyOffers(t *testing.T) {
	f := newRecoveryFixture(t)
	f.do(&StopVolume{VolumeStep: f.step(), Awaited: []cluster.NodeID{"n1", "n4"}}, nil)
	many := &OfferReplicas{VolumeStep: f.step(), Node: "n2"}
	for i := range uint64(maxKept) {
		many.Replicas = append(many.Replicas, KeptReplica{Term: 2, Index: 10 + i})
	}
	f.do(many, nil)
	voter, newest := replicaAt("n1", 1, 1), replicaAt("n4", 3, 1)
	f.offer(voter)
	f.offer(newest)
	r := f.view().Recovery(1)
	if newer := r.Newer(); len(r.Awaited) > 0 || len(newer) != maxKept || !newer[0].Same(newest) || !newer[maxKept-1].Same(voter) {
		t.Fatalf("got %+v", r)
	}
	if again := r.KeptAfter("n3", many.Replicas[2:3]); !slices.EqualFunc(again, r.Kept, KeptReplica.Same) {
		t.Error("an offer displaces an equal one, whose node would offer it again")
	}
}

// TestGrace checks that each replacement of a running group begins a grace period, which an earlier
// one's end leaves open. It compares the commands and records with the golden ones.
func TestGrace(t *testing.T) {
	f := newRecoveryFixture(t)
	f.do(&StopVolume{VolumeStep: f.step()}, nil)
	first := f.view().Grace("a")
	f.continueFrom(replicaAt("n1", 2, 10))
	if !first.Open() || f.view().Grace("a") != first || f.view().Grace("b") != (Grace{}) {
		t.Fatalf("the pools have %+v and %+v, after %+v", f.view().Grace("a"), f.view().Grace("b"), first)
	}
	f.continueFrom(replicaAt("n2", 2, 11))
	f.log.Reset()
	f.do(&UpdateGrace{Pool: "a", End: first.Index}, nil)
	second := f.view().Grace("a")
	f.do(&UpdateGrace{Pool: "a", End: second.Index}, nil)
	if !second.Open() || second.Index <= first.Index || f.view().Grace("a") != (Grace{Index: second.Index, Ended: second.Index}) {
		t.Errorf("after a switch: %+v, and then %+v", second, f.view().Grace("a"))
	}

	host := LockHost{Identity: 7, Server: netip.MustParseAddr("192.0.2.1"), Client: netip.MustParseAddr("2001:db8::1")}
	f.do(&UpdateGrace{Host: host, Knows: second.Index}, nil)
	f.do(&UpdateGrace{Host: host, Knows: first.Index}, nil)
	if knows, listed := f.view().LockHost(host); !listed || knows != second.Index {
		t.Errorf("the host is listed: %v; it knows of the grace period %d, want %d", listed, knows, second.Index)
	}
	f.view().Ascend([]byte{'L'}, []byte{'L' + 1}, func(key, value []byte) bool {
		fmt.Fprintf(&f.log, "record %x=%x\n", key, value)
		return true
	})
	if want, err := os.ReadFile("../../../testdata/golden/v7/grace.txt"); err != nil || f.log.String() != string(want) {
		t.Errorf("the encoding changed (%v): got\n%swant\n%s", err, &f.log, want)
	}
}

// TestLockHostRing fills the list of hosts. Each further host must displace only the oldest one, and
// neither a repeated listing nor a notice may take a slot.
func TestLockHostRing(t *testing.T) {
	const slots = 1 << 16
	x := newRecoveryFixture(t).x
	host := func(i int) LockHost {
		return LockHost{Identity: 1, Client: netip.AddrFrom4([4]byte{10, byte(i >> 16), byte(i >> 8), byte(i)})}
	}
	list := func(first, end int, knows uint64) {
		var batch []cluster.Entry
		for i := first; i < end; i++ {
			x.index++
			command := fsm.AppendCommand(nil, fsm.Envelope{Time: 1}, &UpdateGrace{Host: host(i), Knows: knows})
			batch = append(batch, cluster.Entry{Index: x.index, Term: 1, Command: command})
		}
		for part := range slices.Chunk(batch, 1024) {
			x.m.Apply(part)
		}
	}
	list(0, slots, 0)
	list(0, 10, 1)
	list(slots, slots+2, 1)
	list(0, 1, 1) // a displaced host asks for another lock
	for i := range slots + 2 {
		if _, listed := (View{x.m.Reader()}).LockHost(host(i)); listed != (i != 1 && i != 2) {
			t.Fatalf("host %d is listed: %v", i, listed)
		}
	}
}

// TestGraceInNewPool continues a volume in another pool. Its locks are dropped, so the clients there must
// reclaim too. The grace period that has ended in its old pool must stay on record.
func TestGraceInNewPool(t *testing.T) {
	f := newRecoveryFixture(t)
	f.do(&StopVolume{VolumeStep: f.step()}, nil)
	first := f.view().Grace("a").Index
	f.do(&UpdateGrace{Pool: "a", End: first}, nil)
	f.continueFrom(replicaAt("n4", 2, 10))
	if a, b := f.view().Grace("a"), f.view().Grace("b"); !a.Open() || a.Ended != first || !b.Open() {
		t.Errorf("the pools have %+v and %+v", a, b)
	}
}
