package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A Break disables a rule of the design, to show that the simulator detects its absence.
type Break uint32

// The rules that can be switched off outside of the state machine.
const (
	BreakCopies      Break = 1 << iota // a commit does not wait for all members; with Code, this applies to shards
	BreakSync                          // a store replies before a copy is durable; with Code, this applies to shards
	BreakNewID                         // a blob id is used again
	BreakSequence                      // a command whose outcome is unknown is sent under a new number
	BreakAck                           // a write is acknowledged before its commit
	BreakFence                         // a writer is considered fenced without being fenced
	BreakBatch                         // the writes of a batch are acknowledged although its command has failed
	BreakPieces                        // the command of a batch lacks the data of its last write
	BreakCollect                       // orphans are deleted though their writer may still commit them
	BreakLogCut                        // the log is truncated beyond the flushed index
	BreakReadIndex                     // strict reads use the local state without a read index
	BreakWhole                         // a write is committed in parts
	BreakFinish                        // blobs are declared final before the outcome is known
	BreakChoose                        // blobs are put to sets that are not writable
	BreakScrub                         // corrupt or missing copies are not repaired
	BreakScrubVerify                   // a scrub does not verify the checksums of what it fetches
	BreakScrubOrder                    // a scrub deletes a damaged copy before there is another
	BreakFill                          // a new member is reported to have blobs that it lacks
	BreakMoved                         // copies are deleted although they were stored again after being listed
	BreakLate                          // a late pull overwrites a copy from a later epoch
	BreakTwice                         // a pull replaces what another one has put meanwhile
	BreakRecode                        // recoded data is corrupted where no transport checksum detects it
	BreakGivenUp                       // the id of abandoned shards is reused for copies
)

// Config says what is simulated.
type Config struct {
	Seed  uint64
	Steps uint64 // steps before the run winds down; 0 lets the seed pick several thousand
	// Repair lets datastore/repair maintain the sets. Members that are unreachable for long are
	// replaced and may return, and stores are drained.
	Repair bool
	// Damage corrupts and removes copies at random, and runs scrubs.
	Damage bool
	// Quotas sets, counts and removes quotas, and reserves space.
	Quotas bool
	// Pack packs files while they are being written.
	Pack bool
	// Snapshots creates, restores and deletes snapshots all the time.
	Snapshots bool
	// Code erasure-codes full blobs as they are written, and continually recodes blobs between
	// copies and shards. With Repair, lost shards are rebuilt.
	Code  bool
	Break Break
	// Outcomes skips the checks of the rules themselves and checks only their consequences,
	// which shows what each rule protects.
	Outcomes bool
	Trace    func(line string) // may be nil
	// Full makes the stores finite, unequal and up to 90% full. Two of them die, and bad blocks destroy
	// some blobs. It implies Repair, and excludes the other features.
	Full bool
}

// Counts records the events of a run, so that a test can check that it exercised enough.
type Counts struct {
	Steps                                                                uint64
	Time                                                                 time.Duration // simulated
	Entries                                                              uint64
	crashes, cuts, leaders, installs, retries, duplicates, fenced, again uint64
	commits, writes, reads, hedged, abandoned, moves                     uint64
	collected, orphans, losses                                           uint64
	joined, lostReplies                                                  uint64 // commits of several WRITEs, and lost replies to WRITEs
	repeatedAlone, repeatedInBatch                                       uint64 // commands with a WRITE that a batch has executed before
	relocated, skippedMoves                                              uint64 // with Pack: moves made, and moves skipped because the data had changed
	pulled, movedDeleted                                                 uint64 // with Repair: copies pulled, and moved copies deleted
	damaged, healed                                                      uint64 // with Damage
	recoded                                                              uint64 // with Code: blobs recoded
	encoded, unencoded, torn                                             uint64 // with Code: puts of shards that succeeded, fell back to copies, or crashed
	rebuilt                                                              uint64 // with Code and Repair: shards rebuilt
	snapshotReads, restores                                              uint64 // with Snapshots: files compared with the model

	transferred  uint64                         // with Full: blobs that have passed to a closed set
	tightRepairs uint64                         // with Full: repairs of data that is not endangered, up to about ordinaryMark or beyond
	fates        [volume.FateRescued + 1]uint64 // with Full: verdicts
}

// String returns the counts as a line of text.
func (c Counts) String() string {
	return fmt.Sprintf("%d steps, %v simulated, %d entries: %d crashes, %d cuts, %d leaders lost, %d snapshots installed, "+
		"%d proposals repeated (%d duplicates, %d fenced, %d to be put again), %d commits, %d writes, %d batches, %d reads, "+
		"%d hedged, %d ids given up, %d members moved, %d garbage and %d orphans collected, %d stores lost, "+
		"%d copies hurt, %d healed, %d blobs recoded, "+
		"%d put as shards, %d of them as copies then, %d not to the end, %d copies pulled, %d shards made of others, %d copies given up",
		c.Steps, c.Time.Round(time.Millisecond), c.Entries, c.crashes, c.cuts, c.leaders, c.installs,
		c.retries, c.duplicates, c.fenced, c.again, c.commits, c.writes, c.joined, c.reads,
		c.hedged, c.abandoned, c.moves, c.collected, c.orphans, c.losses, c.damaged, c.healed, c.recoded,
		c.encoded, c.unencoded, c.torn, c.pulled, c.rebuilt, c.movedDeleted)
}

// A World is one run.
type World struct {
	clock
	cfg         Config
	rng         *rand.Rand
	cur         *task    // the running task
	body        fsm.Body // body of the next command to be proposed
	nodes       []*node
	stores      []*store
	group       *group
	rules       *rules
	snapshots   snapshotModel
	code        cluster.Code
	maxLosses   int           // stores that may be lost
	lastLoss    time.Duration // with Config.Full: when a store last died
	clients     []*client
	outside     *proc // runs the clients and the nemesis, and never dies
	calm        bool  // no faults are injected
	settling    bool  // the run is winding down, so clients stop
	clientsDone int
	shared      []sharedFile
	removed     []cluster.Ino // recently removed files
	ops         uint64
	count       Counts
}

func (w *World) broken(b Break) bool { return w.cfg.Break&b != 0 }

func (w *World) store(id cluster.StoreID) *store { return w.stores[id-1] }

// A Failure is a rule that did not hold.
type Failure struct {
	Config Config
	Step   uint64
	Time   time.Duration
	Text   string
}

// Error implements error.
func (f *Failure) Error() string {
	return fmt.Sprintf("seed %d (break %#x, damage %v), step %d, %v: %s", f.Config.Seed, f.Config.Break, f.Config.Damage, f.Step, f.Time, f.Text)
}

// Run simulates one world until all activity has settled. The error is a *Failure. The same
// Config gives the same run.
func Run(cfg Config) (c Counts, err error) {
	cfg.Repair = cfg.Repair || cfg.Full
	w := &World{cfg: cfg, rng: newRand(cfg.Seed, 0), outside: &proc{alive: true}}
	if drawn := uint64(2000 + w.rng.IntN(12_000)); cfg.Steps == 0 {
		cfg.Steps = drawn
	}
	defer func() {
		if r := recover(); r != nil {
			f := &Failure{Config: cfg, Step: w.steps, Time: w.now}
			if v, ok := r.(violation); ok {
				f.Text = v.text
			} else {
				f.Text = fmt.Sprintf("panic: %v\n%s", r, debug.Stack())
			}
			err = f
		}
		w.end()
		w.count.Steps, w.count.Time, w.count.Entries = w.steps, w.now, w.group.last()
		c = w.count
	}()
	w.build()
	if cfg.Full {
		cfg.Steps = w.steps + 2*cfg.Steps
	}
	for w.steps < cfg.Steps {
		before := w.steps
		if !w.next() {
			w.failf("nothing happens any more")
		}
		if w.steps/1024 != before/1024 {
			w.rules.everyCopy(0)
		}
		if w.steps/4096 != before/4096 {
			w.checkStates()
		}
	}
	w.settle()
	return
}

const (
	nodes   = 3
	clients = 6
)

// The number of stores, the code, and the initial coded sets, in which no node has more shards
// than may be lost. Runs that rebuild shards let the planner create the sets, and a set's
// members may then be on only two nodes.
const (
	fewStores, moreStores = 5, 7
)

var (
	fewCode, moreCode = cluster.Code{K: 2, M: 1}, cluster.Code{K: 2, M: 2}
	codedSets         = [][]cluster.StoreID{{1, 2, 3}, {4, 5, 3}, {3, 1, 5}}
)

func (w *World) build() {
	stores := fewStores
	w.code, w.maxLosses = fewCode, 1
	if w.cfg.Code && w.cfg.Repair {
		stores, w.code, w.maxLosses = moreStores, moreCode, 2
	}
	if w.cfg.Full {
		stores, w.maxLosses = fullStores, 0 // see loseStores
	}
	w.group = &group{w: w}
	w.rules = newRules(w)
	w.snapshots = snapshotModel{copies: map[uint64][]fileCopy{}, restored: map[string][]byte{}, deleted: map[volume.SnapshotID]bool{}}
	w.calm = true
	for i := range nodes {
		n := &node{w: w, n: i, id: cluster.NodeID(fmt.Sprintf("n%d", i+1))}
		n.replica = w.newReplica(n)
		w.nodes = append(w.nodes, n)
	}
	for i := range stores {
		s := &store{w: w, n: w.nodes[i%nodes], id: cluster.StoreID(i + 1), disk: newModelDisk(w)}
		if w.cfg.Damage || w.cfg.Full {
			s.disk = newDamagedDisk(s.disk)
		}
		s.n.stores = append(s.n.stores, s)
		w.stores = append(w.stores, s)
	}
	for _, n := range w.nodes {
		n.up, n.proc = true, &proc{alive: true}
	}
	for _, n := range w.nodes {
		n.replica.start()
		n.boot()
	}
	w.group.check()
	ready := false
	w.spawn(w.nodes[0].proc, func(t *task) {
		fe := w.nodes[0].fe
		format := volume.Format{HashKey: [16]byte{1}, Mode: 0o777, Class: cluster.Class{Copies: 3}, Traces: true}
		w.body = format
		if _, _, err := (proposer{w.nodes[0]}).Propose(context.Background(), fsm.AppendCommand(nil, fsm.Envelope{Time: w.time()}, format)); err != nil {
			w.failf("format: %v", err)
		}
		for _, members := range [][]cluster.StoreID{{1, 2, 3}, {4, 5, 3}, {1, 5, 3}, {1, 2}, {2, 3}, {4, 3}, {5, 1}} {
			if _, ok := fe.putSet(t, volume.ReplicaSet{Members: members, Copies: 3}); !ok {
				w.failf("no replica set")
			}
		}
		for _, members := range codedSets {
			if !w.cfg.Code || w.code != fewCode {
				break
			}
			if _, ok := fe.putSet(t, volume.ReplicaSet{Members: members, Copies: 1, Code: w.code}); !ok {
				w.failf("no replica set of a code")
			}
		}
		if w.cfg.Full {
			w.fillStores(t)
		}
		ready = true
	})
	for !ready {
		w.next()
	}
	w.calm = false
	if w.cfg.Full {
		w.clients = []*client{{w: w, at: w.nodes[0]}}
		for _, run := range []func(*task){w.clients[0].trickle, w.nemesis, w.drainer, w.spoilBlobs, w.loseStores} {
			w.spawn(w.outside, run)
		}
		return
	}
	for i := range clients {
		c := &client{w: w, n: i, at: w.nodes[i%nodes]}
		w.clients = append(w.clients, c)
		w.spawn(w.outside, c.run)
	}
	if w.cfg.Quotas {
		c := &client{w: w, n: len(w.clients), at: w.nodes[0]}
		w.clients = append(w.clients, c)
		w.spawn(w.outside, c.changeQuotas)
	}
	w.spawn(w.outside, w.nemesis)
	if w.cfg.Repair {
		w.spawn(w.outside, w.drainer)
	}
	if w.cfg.Damage {
		w.spawn(w.outside, w.injectDamage)
	}
}

// boot starts a node's processes from the data on its disks.
func (n *node) boot() {
	n.fe = newFrontEnd(n)
	n.startJobs()
	if n.w.cfg.Snapshots {
		n.w.spawn(n.proc, n.snapshotter)
	}
	if n.w.cfg.Damage || n.w.cfg.Full {
		n.scrub()
	}
}

// crash stops a node abruptly.
func (n *node) crash() {
	w := n.w
	w.notef("node %s crashes", n.id)
	w.count.crashes++
	n.up, n.since, n.fenced = false, w.now, false
	n.proc.kill()
	n.replica.crash()
	for _, s := range n.stores {
		s.crash()
	}
	if w.group.leader == n {
		w.group.depose()
	}
	w.group.check()
	for _, t := range w.outside.tasks {
		t.wake() // clients lose their connections
	}
}

func (n *node) restart() {
	if n.up {
		return
	}
	n.w.notef("node %s restarts", n.id)
	n.up, n.cut, n.since, n.fenced = true, false, n.w.now, false
	n.proc = &proc{alive: true}
	n.replica.start()
	n.boot()
	n.w.group.check()
	n.w.rules.everyCopy(0)
}

// nemesis injects faults.
func (w *World) nemesis(t *task) {
	for !w.settling {
		t.sleep(w.between(20*time.Millisecond, 2*time.Second))
		if w.settling {
			return
		}
		n := w.nodes[w.rng.IntN(nodes)]
		switch k := w.rng.IntN(10); {
		case k < 4 && n.up:
			down := 0
			for _, o := range w.nodes {
				if !o.up {
					down++
				}
			}
			if down > 0 && !w.oneIn(6) {
				continue
			}
			n.crash()
			often := w.cfg.Full || w.cfg.Code && w.cfg.Repair // more losses and longer outages, so that shards are rebuilt
			if int(w.count.losses) < w.maxLosses && (w.oneIn(10) || often && w.oneIn(4)) {
				if s := n.stores[w.rng.IntN(len(n.stores))]; !s.lost && w.survivesLossOf(s) {
					s.lost = true
					w.count.losses++
					w.notef("store %d is lost", s.id)
				}
			}
			wait := w.between(10*time.Millisecond, time.Second)
			if w.oneIn(4) || often && w.oneIn(2) {
				wait = w.between(time.Second, 6*time.Second)
			}
			w.after(wait, n.restart)
		case k < 7 && n.up && !n.cut:
			w.notef("node %s is cut off", n.id)
			w.count.cuts++
			n.cut, n.since = true, w.now
			w.group.check()
			w.after(w.between(10*time.Millisecond, 2500*time.Millisecond), n.heal)
		case k < 9:
			w.count.leaders++
			w.group.depose()
		default:
			n.replica.slow = w.now + w.between(100*time.Millisecond, 4*time.Second)
		}
	}
}

// survivesLossOf reports whether all referenced data would survive the loss of a store.
func (w *World) survivesLossOf(s *store) bool {
	for _, id := range w.rules.order {
		b := w.rules.blobs[id]
		if set := w.rules.sets[b.set]; b.refs > 0 && w.intactCopies(&set, b.storedAs(id), s) < set.Code.Takes() {
			return false
		}
	}
	return !w.cfg.Snapshots || w.snapshotsSurvive(s)
}

func (n *node) heal() {
	if n.cut {
		n.cut, n.since = false, n.w.now
		n.w.group.check()
	}
}

// end releases the real resources of the simulation.
func (w *World) end() {
	for _, n := range w.nodes {
		if n.proc != nil {
			n.proc.kill()
		}
		if n.replica.m != nil {
			_ = n.replica.m.Close()
		}
	}
	w.outside.kill()
}

// faults returns the counters of faults and their effects, by name.
func (c *Counts) faults() map[string]*uint64 {
	return map[string]*uint64{
		"crashes": &c.crashes, "cuts": &c.cuts, "leaders lost": &c.leaders, "snapshots installed": &c.installs,
		"proposals repeated": &c.retries, "duplicates": &c.duplicates, "commands of fenced writers": &c.fenced,
		"blobs put again": &c.again, "commits": &c.commits, "writes": &c.writes, "batches": &c.joined, "reads": &c.reads,
		"hedged puts": &c.hedged, "ids given up": &c.abandoned, "members moved": &c.moves,
		"garbage": &c.collected, "orphans": &c.orphans, "stores lost": &c.losses, "lost replies": &c.lostReplies,
		"joined WRITEs repeated alone": &c.repeatedAlone, "joined WRITEs repeated in a batch": &c.repeatedInBatch,
	}
}

// add adds d to c.
func (c *Counts) add(d *Counts) {
	c.Steps += d.Steps
	c.Time += d.Time
	c.Entries += d.Entries
	to := c.faults()
	for name, n := range d.faults() {
		*to[name] += *n
	}
	c.relocated += d.relocated
	c.skippedMoves += d.skippedMoves
	c.pulled += d.pulled
	c.movedDeleted += d.movedDeleted
	c.recoded += d.recoded
	c.encoded += d.encoded
	c.unencoded += d.unencoded
	c.torn += d.torn
	c.rebuilt += d.rebuilt
	c.damaged += d.damaged
	c.healed += d.healed
	c.snapshotReads += d.snapshotReads
	c.restores += d.restores
	c.transferred += d.transferred
	c.tightRepairs += d.tightRepairs
	for fate, n := range d.fates {
		c.fates[fate] += n
	}
}
