package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/readlease"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A leaseFlaw is a rule of package readlease that a simulation breaks.
type leaseFlaw string

const (
	flawNone    leaseFlaw = ""
	flawQuorum  leaseFlaw = "grant without a quorum"
	flawStart   leaseFlaw = "count the lease from the reply"
	flawCatchUp leaseFlaw = "use the lease before catching up"
	flawGate    leaseFlaw = "expose entries without the holders"
	flawPending leaseFlaw = "ignore pending entries"
	flawTerm    leaseFlaw = "keep the lease in a later term"
	flawInherit leaseFlaw = "ignore the leases of earlier terms"
	flawDrift   leaseFlaw = "exceed the clock drift"
)

const (
	leaseNodes  = 4 // the last one does not vote
	leaseVoters = 3 // so a leader and one other voter are a quorum
	leaseKeys   = 3
	everyKey    = leaseKeys
	noKey       = leaseKeys + 1 // the first entry of a term
)

type leaseEntry struct{ term, key uint64 }

// A leaseWorld runs package readlease on a message-level model of Raft. Unlike World, it
// has uncommitted entries on followers, deposed leaders that do not know it, and a clock
// per node. It checks each local read against all that any replica has applied.
type leaseWorld struct {
	clock
	rng     *rand.Rand
	flaw    leaseFlaw
	nodes   []*leaseNode
	cut     [leaseNodes][leaseNodes]time.Duration // until when a link loses messages
	exposed [leaseKeys]uint64                     // the latest applied entry for each key
	reads   int
	err     error
}

type leaseNode struct {
	w      *leaseWorld
	id     int
	rate   float64       // of the clock
	paused time.Duration // the node is paused until this time
	term   uint64
	voted  uint64 // the last term with a vote
	log    []leaseEntry

	applied uint64
	*leaseProcess
}

// A leaseProcess is the state that a restart loses.
type leaseProcess struct {
	leads   bool
	commit  uint64
	holder  readlease.Holder
	grants  readlease.Grants
	granted *readlease.Lease // not installed yet
	held    uint64           // the term of the installed lease
	renewAt time.Duration
}

func (w *leaseWorld) upTo(d time.Duration) time.Duration {
	return time.Duration(w.rng.Int64N(int64(d)))
}

func (n *leaseNode) now() time.Duration { return time.Duration(float64(n.w.now) * n.rate) }
func (n *leaseNode) name() string       { return "abcd"[n.id : n.id+1] }
func (n *leaseNode) last() uint64       { return uint64(len(n.log)) }
func (n *leaseNode) lastTerm() uint64   { return n.log[len(n.log)-1].term }

// send runs fn on the receiver, unless the message is lost or of an earlier term.
func (n *leaseNode) send(to *leaseNode, fn func()) {
	w, term := n.w, n.term
	if n != to && w.now < w.cut[n.id][to.id] {
		return
	}
	delay := w.upTo(2 * time.Millisecond)
	if w.rng.IntN(10) == 0 {
		delay = w.upTo(readlease.Duration)
	}
	w.after(max(delay, to.paused-w.now+delay), func() {
		if term > to.term {
			to.term, to.leads = term, false
		}
		if term == to.term {
			fn()
		}
	})
}

// quorum runs then once another voter in the same term has agreed.
func (n *leaseNode) quorum(agrees func(*leaseNode) bool, then func()) {
	done, term, process := false, n.term, n.leaseProcess
	for _, o := range n.w.nodes[:leaseVoters] {
		n.send(o, func() {
			if o == n || !agrees(o) {
				return
			}
			o.send(n, func() {
				if !done && n.term == term && n.leaseProcess == process {
					done = true
					then()
				}
			})
		})
	}
}

func (n *leaseNode) campaign() {
	n.term++
	n.voted, n.leads = n.term, false
	last, lastTerm := n.last(), n.lastTerm()
	n.quorum(func(o *leaseNode) bool {
		if o.voted == o.term || o.lastTerm() > lastTerm || o.lastTerm() == lastTerm && o.last() > last {
			return false
		}
		o.voted = o.term
		return true
	}, func() {
		n.leads = true
		for _, o := range n.w.nodes {
			if o != n && n.w.flaw != flawInherit {
				n.grants.Inherit(n.now(), o.name(), n.term, n.applied)
			}
		}
		n.append(leaseEntry{n.term, noKey})
	})
}

func (n *leaseNode) append(e leaseEntry) {
	n.holder.Truncate(n.last())
	n.log = append(n.log, e)
	switch {
	case e.key == noKey || n.w.flaw == flawPending:
	case e.key == everyKey:
		n.holder.Received(n.last())
	default:
		n.holder.ReceivedScoped(n.last(), []uint64{e.key})
	}
}

func (n *leaseNode) exposable() uint64 {
	if n.w.flaw == flawGate {
		return n.commit
	}
	return n.grants.Limit(n.now(), n.commit).Index
}

func (n *leaseNode) replicate(o *leaseNode) {
	log, commit := n.log, n.exposable()
	n.send(o, func() {
		for i := int(o.applied); i < len(log); i++ {
			if i < len(o.log) && o.log[i].term != log[i].term {
				o.log = slices.Clip(o.log[:i])
			}
			if i == len(o.log) {
				o.append(log[i])
			}
		}
		o.commit = max(o.commit, commit)
		o.send(n, func() {
			n.grants.Acknowledge(o.name(), n.term, uint64(len(log)))
			if n.leads && o.id < leaseVoters {
				n.commit = max(n.commit, uint64(len(log)))
			}
		})
	})
}

func (n *leaseNode) request(leader *leaseNode) {
	l, process := readlease.Lease{Term: n.term, Requested: n.now()}, n.leaseProcess
	grant := func() {
		l.Last = leader.last()
		if !leader.leads || leader != n && !leader.grants.Grant(leader.now(), n.name(), l.Term, l.Last) {
			return
		}
		leader.send(n, func() {
			if n.w.flaw == flawStart {
				l.Requested = n.now()
			}
			process.granted = &l
		})
	}
	n.send(leader, func() {
		if n.w.flaw == flawQuorum {
			grant()
		} else {
			leader.quorum(func(*leaseNode) bool { return true }, grant)
		}
	})
}

func (n *leaseNode) apply() {
	for limit := n.exposable(); n.applied < limit; n.applied++ {
		for key := range uint64(leaseKeys) {
			if e := n.log[n.applied]; e.key == key || e.key == everyKey {
				n.w.exposed[key] = max(n.w.exposed[key], n.applied+1)
			}
		}
	}
}

func (n *leaseNode) read() {
	w, term := n.w, n.term
	if l := n.granted; l != nil && (n.applied >= l.Last || w.flaw == flawCatchUp) {
		n.holder.Install(*l)
		n.granted, n.held = nil, l.Term
	}
	if w.flaw == flawTerm {
		term = n.held
	}
	l := n.holder.Lease(n.now(), term)
	for key, exposed := range w.exposed {
		if !n.holder.CurrentFor(l, n.applied, uint64(key)) && !n.holder.Current(l, n.applied) {
			continue
		}
		if w.reads++; n.applied < exposed {
			w.err = fmt.Errorf("at %v node %s read key %d at index %d, but index %d had changed it", w.now, n.name(), key, n.applied, exposed)
		}
	}
}

func (n *leaseNode) tick() {
	w := n.w
	w.after(w.upTo(10*time.Millisecond), n.tick)
	if w.now < n.paused {
		return
	}
	n.read()
	n.apply()
	if n.leads && w.rng.IntN(10) == 0 {
		n.append(leaseEntry{n.term, w.rng.Uint64N(everyKey + 1)})
	}
	for _, o := range w.nodes {
		if n.leads && o != n {
			n.replicate(o)
		}
		if o.leads && o.term == n.term && n.now() >= n.renewAt {
			n.renewAt = n.now() + readlease.RenewEvery
			n.request(o)
		}
	}
}

func (w *leaseWorld) fault() {
	w.after(w.upTo(readlease.Duration), w.fault)
	n, until := w.nodes[w.rng.IntN(leaseNodes)], w.now+w.upTo(4*readlease.Duration)
	switch w.rng.IntN(8) {
	case 0:
		n.paused = until
	case 1:
		n.leaseProcess = new(leaseProcess)
	case 2:
		w.cut[n.id][w.rng.IntN(leaseNodes)] = until
	case 3, 4:
		for o := range leaseNodes {
			w.cut[n.id][o], w.cut[o][n.id] = until, until
		}
	default:
		if n.id < leaseVoters {
			n.campaign()
		}
	}
}

func runLeaseWorld(seed uint64, flaw leaseFlaw) *leaseWorld {
	w := &leaseWorld{rng: newRand(seed, 0), flaw: flaw}
	rates := []float64{1, 0.801}
	if flaw == flawDrift {
		rates[1] = 0.5
	}
	for id := range leaseNodes {
		n := &leaseNode{w: w, id: id, rate: rates[w.rng.IntN(2)], log: []leaseEntry{{key: noKey}}, leaseProcess: new(leaseProcess)}
		w.nodes = append(w.nodes, n)
		w.after(0, n.tick)
	}
	for w.fault(); w.err == nil && w.now < 10*time.Second; {
		w.next()
	}
	return w
}

func TestReadLeases(t *testing.T) {
	first, seeds, reads := testtier.Seed(t), testtier.Pick[uint64](10, 500), 0
	for i := range seeds {
		w := runLeaseWorld(first+i, flawNone)
		if w.err != nil {
			t.Fatalf("seed %d: %v", first+i, w.err)
		}
		reads += w.reads
	}
	t.Logf("%d local reads with %d seeds", reads, seeds)
	if want := 1000 * int(seeds); reads < want {
		t.Errorf("got %d local reads, want at least %d", reads, want)
	}
}

func TestReadLeasesNeedEveryRule(t *testing.T) {
	testtier.FullOnly(t)
	for _, flaw := range []leaseFlaw{flawQuorum, flawStart, flawCatchUp, flawGate, flawPending, flawTerm, flawInherit, flawDrift} {
		t.Run(string(flaw), func(t *testing.T) {
			for seed := range uint64(1000) {
				if err := runLeaseWorld(seed, flaw).err; err != nil {
					t.Logf("seed %d: %v", seed, err)
					return
				}
			}
			t.Error("the simulation found no stale read")
		})
	}
}
