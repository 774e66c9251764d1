package systest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/kclient"
)

const (
	soakClients = 3
	// minEventsPerHour is the minimum rate of events.
	minEventsPerHour = 500
	// nameReuseAfter is the duration from which a soak must reuse a removed node's name.
	nameReuseAfter = 20 * time.Minute
	// maxConcurrent is the maximum number of concurrent events.
	maxConcurrent = 4
	// recoveryLimit is how long the cluster may take to recover fully from a node's fault.
	recoveryLimit = 5 * time.Minute
)

const soakConfig = `
node: {name: n%[1]d, data: %[2]s/data, disks: [DISKS]}
listen: {peer: "%[3]s:7420", nfs: ["%[3]s:2049"], admin: %[2]s/admin.sock}
raft: {snapshot_threshold: 256, trailing_logs: 128}
store: {segment_size: 16MiB, reserve: 48MiB, warn_margin: 0%%, free_delay: 5s}
repair: {after: AFTER}
pack: {after: 5s, every: 1s}
ec: {after: 1s, every: 500ms}
scrub: {rate: 200MiB}
cache: {data: 64MiB, metadata: 32MiB, dirty: 64MiB}
nfs: {lease: 15s}
log: {level: debug}
`

// A soak is a cluster under random events.
//
// All data has at least two copies or one parity shard, so the cluster tolerates faults on one
// node. At most one node is therefore sick at a time. Every event that makes data or votes
// unavailable, or corrupts data, affects only that node until it has recovered, which means that
// it serves and that every replica set has all its members. The other events do not reduce
// redundancy.
type soak struct {
	t      *testing.T
	c      *testCluster
	r      *rand.Rand
	began  time.Time
	lasts  time.Duration
	images string
	nodes  []*soakNode
	// fill is the percentage of the disks that the data takes, or 0 for a cluster without datasets.
	fill   int
	ledger ledger
	met    int // events of the agenda that are over
	// hasCrashed is true once a node of a filled cluster has been killed.
	hasCrashed atomic.Bool
	rooms      []roomSample // watchRoom owns them until it returns
	// running lists the events in progress. sick is the node that has not yet recovered from a
	// fault, or 0. again is true if that node gets another fault before it recovers.
	running        []*running
	sick           atomic.Int64
	again          bool
	sickSince      time.Time
	wellSince      time.Time
	lastConversion time.Time
	looked         time.Time      // last check of the sick node
	places         int            // events started in slotPlacement
	counts         map[string]int // guarded by mu
	ended          chan *running
	clients        []*soakClient

	ctx    context.Context // canceled when the test should end
	cancel context.CancelFunc
	wg     sync.WaitGroup
	turn   atomic.Uint64 // selects the node that adminOnce uses

	mu   sync.Mutex // guards the following fields and the nodes
	full []window
}

// A soakNode is a node, or one that may be added.
type soakNode struct {
	i     int
	disks []*soakDisk
	host  bool // its host has been created
	// runs is true if its process should be running. out is true if it is neither a member nor
	// joining.
	runs, joining, leaving, out bool
	away                        bool // it stays down beyond repair.after
}

func (n *soakNode) name() string { return fmt.Sprintf("n%d", n.i) }

// A running is an event in progress.
type running struct {
	event *event
	act   *act
	node  *soakNode // set for events in slotFault
	isDue bool      // it is an event of the agenda
	err   error
}

// A window is a period in which clients may get ENOSPC.
type window struct{ from, to time.Time }

// A soakClient is a kernel client at work.
type soakClient struct {
	*client
	done chan struct{}
	out  soakReport
	err  error
}

// soakReport is what the work program prints.
type soakReport struct {
	Calls     map[string]int    `json:"calls"`
	Longest   float64           `json:"longest"`
	LongestAt string            `json:"longest_at"`
	Rounds    int               `json:"rounds"`
	Full      []int64           `json:"full"`
	Gone      []string          `json:"gone"`
	Files     map[string]string `json:"files"`
}

func newRand(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 5)) }

// TestSoak injects random events for the duration in HAWSER_SOAK (such as 1h), while three
// kernel clients run workloads that verify every byte. Two of them also write the halves of files
// that they only close. Nodes are killed, stopped, paused and partitioned, and lose and gain disks.
// Disks fail, slow down, fill up and flip bits. Nodes and disks are drained, added and removed.
// Classes are converted, addresses move, and the Raft logs are truncated continually.
//
// No acknowledged data may be lost, and no read may return wrong data. No client call may fail,
// except with ENOSPC while all disks are full. In the end all data must have its full
// redundancy. HAWSER_SOAK sets the duration, and HAWSER_SEED repeats the random choices of an earlier run.
//
// HAWSER_SOAK_FILL=85 keeps the disks 85% full with several volumes and classes, which needs 20 GB of
// temporary space. That cluster has no administrator, and meets the events of the agenda. No write may get
// ENOSPC while the data fits, no replica set may depend on one node, and the disks must end even and at rest.
// A run much shorter than 30 minutes fails, because it cannot fill the new disks in time.
func TestSoak(t *testing.T) {
	testtier.FullOnly(t)
	lasts, err := time.ParseDuration(cmp.Or(os.Getenv("HAWSER_SOAK"), testtier.Pick("20s", "2m")))
	if err != nil || lasts <= 0 {
		t.Fatalf("HAWSER_SOAK must be a duration like 1h: %v", err)
	}
	seed := testtier.Seed(t)
	s := newSoak(t, seed)
	s.mount()
	s.fillDisks()
	s.work(seed, lasts)
	finishHalves := writeHalves(s.clients[0].client, s.clients[1].client, "halves", s.halvesPause(), lasts+time.Hour, "strict", "relaxed")
	s.began, s.lasts = time.Now(), lasts
	sets := &setCheck{s: s, depends: map[string]bool{}}
	s.wg.Go(s.watchRoom)
	s.wg.Go(sets.watch)
	filling, stopFilling := context.WithCancel(s.ctx)
	filled := make(chan error, 1)
	s.wg.Go(func() {
		filled <- s.onAllClients(func(k *soakClient) error { return s.keepFilled(k, filling.Done()) })
	})
	err = s.runEvents(s.began.Add(lasts))
	stopFilling()
	happened := time.Since(s.began)
	s.report(happened)
	if err == nil {
		err = errors.Join(<-filled, finishHalves())
	}
	if err == nil {
		err = s.end()
	}
	s.cancel()
	s.wg.Wait()
	if err != nil {
		s.explain()
		t.Fatal(err)
	}
	s.settle()
	s.audit()
	if s.fill == 0 {
		s.checkEventRate()
		return
	}
	s.checkNoSpaceErrors("the writer of datasets", s.ledger.refused)
	for i, k := range s.clients[:2] {
		s.checkNoSpaceErrors(fmt.Sprint("the writer of halves on client ", i+1), s.halvesRefused(k))
	}
	s.checkRoom(happened)
	s.checkAgenda()
	sets.checkAll()
	if err := s.awaitEven(); err != nil {
		t.Error(err)
	}
	s.verifyFill()
}

// halvesPause returns the pause between two files of writeHalves. After a crash, those files keep their space
// for ten minutes, of which a filled cluster has little.
func (s *soak) halvesPause() time.Duration {
	if s.fill > 0 {
		return 10 * time.Second
	}
	return time.Second
}

// checkEventRate checks that enough random events have happened.
func (s *soak) checkEventRate() {
	total := 0
	for name, n := range s.counts {
		if name != nameReused {
			total += n
		}
	}
	if s.lasts >= nameReuseAfter && s.counts[nameReused] == 0 {
		s.t.Errorf("no removed node's name was used again within %v", s.lasts)
	}
	if least := int(minEventsPerHour * s.lasts.Hours()); total < least {
		s.t.Errorf("%d events in %v; %d must happen", total, s.lasts, least)
	}
}

// config returns soakConfig for a list of disks.
func (s *soak) config(disks string) string {
	after := 4 * time.Second
	if s.fill > 0 {
		after = filledRepairAfter
	}
	return strings.NewReplacer("DISKS", disks, "AFTER", after.String()).Replace(soakConfig)
}

// newSoak creates the cluster, with two disks per node.
func newSoak(t *testing.T, seed uint64) *soak {
	images, err := os.MkdirTemp("", "hawser-soak-")
	if err != nil {
		t.Fatal(err)
	}
	s := &soak{t: t, r: newRand(seed), images: images, counts: map[string]int{}, ended: make(chan *running, maxConcurrent)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.fill = soakFill(t)
	if s.hasImagesInMemory() {
		if err := syscall.Mount("hawser-soak", images, "tmpfs", 0, "size=12g"); err != nil {
			t.Fatal(err)
		}
	}
	prepare := func(directory string) {
		if len(s.nodes) == 0 { // registered after the directory's cleanup, so that it runs before it
			t.Cleanup(s.clean)
		}
		n := &soakNode{i: len(s.nodes) + 1, host: true, runs: true}
		s.nodes = append(s.nodes, n)
		s.chooseFailback(directory)
		for range 2 {
			if err := s.addDiskIn(n, directory); err != nil {
				t.Fatal(err)
			}
		}
	}
	s.c = startClusterOf(t, usual, soakClients, s.config("%[2]s/disk1/store, %[2]s/disk2/store"), prepare)
	// Create the entries of future nodes now, so that the list never changes while it is in use.
	for range 3 {
		s.c.addNode()
		s.nodes = append(s.nodes, &soakNode{i: len(s.nodes) + 1, out: true})
	}
	for i := range soakClients {
		s.c.must(1, "address", "add", floating(i)+"/24")
	}
	s.c.enablePNFS()
	s.c.must(1, "export", "add", "/", kclient.GuestAddr(2)+"(rw,no_root_squash)") // one client without layouts
	return s
}

// clean kills the nodes that still run and unmounts their disks.
func (s *soak) clean() {
	s.cancel()
	s.wg.Wait()
	if s.c != nil {
		for i := range s.c.nodes {
			if s.c.nodes[i].frozen {
				s.c.thaw(i + 1)
			}
			s.c.kill(i + 1)
		}
	}
	for _, n := range s.nodes {
		for _, d := range n.disks {
			if err := d.unmount(); err != nil {
				s.t.Error(err, syscall.Unmount(d.mount, syscall.MNT_DETACH))
			}
		}
	}
	if s.hasImagesInMemory() {
		if err := syscall.Unmount(s.images, syscall.MNT_DETACH); err != nil {
			s.t.Error(err)
		}
	}
	if err := os.RemoveAll(s.images); err != nil {
		s.t.Error(err)
	}
}

// hasImagesInMemory reports whether the disks' images are on a tmpfs. Filled disks are too large for that.
func (s *soak) hasImagesInMemory() bool { return s.fill == 0 }

func (s *soak) log(format string, args ...any) {
	s.t.Logf("%s  %s", time.Now().UTC().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

// mount starts the clients, each on its own floating address.
func (s *soak) mount() {
	for i := range soakClients {
		s.c.server(floating(i))
		k := &soakClient{client: s.c.client(i+1, "1G"), done: make(chan struct{})}
		s.clients = append(s.clients, k)
		k.run(time.Minute, fmt.Sprintf("mount -t nfs4 -o %s %s:/ /mnt/nfs", []string{"vers=4.2,nconnect=4", "vers=4.2", "vers=4.1"}[i], floating(i)))
	}
}

// work starts the clients' workloads.
func (s *soak) work(seed uint64, lasts time.Duration) {
	_, work := s.c.workProgram()
	s.clients[0].run(time.Minute, "mkdir /mnt/nfs/main/a /mnt/nfs/main/b /mnt/nfs/main/pub")
	s.c.must(1, "class", "set", "/main/b", "consistency=relaxed")
	for i, k := range s.clients {
		wait := k.start(lasts+time.Hour, fmt.Sprintf("exec %s soak /mnt/nfs/main c%d %d /tmp/end %t", work, i+1, seed%100_000*10+uint64(i), s.fill > 0))
		go func() { // ends with the guest at the latest
			defer close(k.done)
			out, err := wait()
			if err == nil {
				err = json.Unmarshal([]byte(out), &k.out)
			}
			if err != nil {
				k.err = fmt.Errorf("client %d: %w", i+1, err)
			}
		}()
	}
}

// runEvents starts events until the given time and until the agenda is met, and waits until they have ended.
func (s *soak) runEvents(until time.Time) error {
	next := time.Now()
	for {
		if err := s.poll(); err != nil {
			return err
		}
		now := time.Now()
		switch {
		case now.Before(until) || s.hasAgenda():
			if now.After(next) && len(s.running) < maxConcurrent {
				s.begin()
				next = now.Add(time.Duration(s.r.Int64N(int64(time.Second))))
			}
		case len(s.running) == 0:
			if s.again = false; s.sick.Load() == 0 {
				return nil
			}
		}
		if err := s.heal(); err != nil {
			return err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// poll collects the finished events, and checks that no client or node has exited unexpectedly.
func (s *soak) poll() error {
	for {
		select {
		case x := <-s.ended:
			s.running = slices.DeleteFunc(s.running, func(y *running) bool { return x == y })
			if x.event.slot == slotFault {
				s.again, s.sickSince = s.r.IntN(100) < 60, time.Now()
			}
			switch {
			case x.err == nil:
				s.mu.Lock()
				s.counts[x.event.name]++
				s.mu.Unlock()
				if x.isDue {
					s.met++
				}
			case !errors.Is(x.err, errNothing):
				return fmt.Errorf("%s (%s): %w", x.event.name, x.act.what, x.err)
			}
			continue
		default:
		}
		break
	}
	for i, k := range s.clients {
		select {
		case <-k.done:
			if k.err == nil {
				return fmt.Errorf("client %d ended by itself", i+1)
			}
			return k.err
		default:
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range s.nodes {
		if !n.runs {
			continue
		}
		select {
		case <-s.c.nodes[n.i-1].Ended:
			return fmt.Errorf("node %s ended by itself", n.name())
		default:
		}
	}
	return nil
}

// randomEvent chooses an event by the weights.
func (s *soak) randomEvent() *event {
	weights := 0
	for i := range events {
		weights += events[i].weight
	}
	at, i := s.r.IntN(weights), 0
	for ; at >= events[i].weight; i++ {
		at -= events[i].weight
	}
	return &events[i]
}

// begin starts the event that is due or else a random event, if it can happen now.
func (s *soak) begin() {
	x := &running{event: s.randomEvent()}
	if due := s.dueEvent(); due != nil {
		x = &running{event: due, isDue: true}
		s.again = false
	} else if !s.mayHappen(x.event) {
		return
	}
	if slices.ContainsFunc(s.running, func(y *running) bool { return x.event.slot == y.event.slot }) ||
		x.event.slot == slotFault && s.sick.Load() != 0 && !s.again {
		return // the event cannot start now
	}
	if x.event.slot == slotPlacement && s.places%exchangeEvery == exchangeEvery-1 {
		x.event = s.exchange()
	}
	if x.event.slot == slotFault {
		if x.node = s.healthy(); s.sick.Load() != 0 {
			x.node = s.nodes[s.sick.Load()-1]
			if x.node.leaving {
				s.again = false
				return
			}
		}
	}
	if x.act = x.event.plan(s, x.node); x.act == nil {
		return
	}
	if x.node != nil {
		s.sick.Store(int64(x.node.i))
	}
	if x.event.slot == slotPlacement {
		s.places++
	}
	if x.event.slot == class {
		s.lastConversion = time.Now()
	}
	if x.isDue && x.event.name == firstCrash {
		s.hasCrashed.Store(true)
	}
	lasts := x.event.lasts[0] + time.Duration(s.r.Int64N(int64(x.event.lasts[1]-x.event.lasts[0])))
	s.log("%s: %s, %.1f s", x.event.name, x.act.what, lasts.Seconds())
	s.running = append(s.running, x)
	s.wg.Go(func() {
		x.err = s.perform(x, lasts)
		s.ended <- x
	})
}

// perform performs an act, undoes it after a delay, and waits until it is over. It undoes the
// act even if the test is ending.
func (s *soak) perform(x *running, lasts time.Duration) error {
	done := x.act.do()
	if done != nil && !errors.Is(done, errNothing) {
		return done
	}
	s.pause(lasts)
	if x.act.undo != nil {
		if err := x.act.undo(); err != nil {
			return err
		}
	}
	if x.act.over != nil {
		if err := s.until(cmp.Or(x.act.limit, 3*time.Minute), "it to be over", x.act.over); err != nil {
			return err
		}
	}
	return done
}

// pause sleeps for d, and returns false if the test is ending.
func (s *soak) pause(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-s.ctx.Done():
		return false
	}
}

// until retries do until it succeeds or limit has passed.
func (s *soak) until(limit time.Duration, what string, do func() error) error {
	for end := time.Now().Add(limit); ; {
		err := do()
		if err == nil {
			return nil
		}
		if time.Now().After(end) || !s.pause(300*time.Millisecond) {
			return fmt.Errorf("waited %v for %s: %w", limit, what, err)
		}
	}
}

// heal checks whether the sick node has fully recovered.
func (s *soak) heal() error {
	sick := s.sick.Load()
	if sick == 0 || s.again || time.Since(s.looked) < time.Second ||
		slices.ContainsFunc(s.running, func(x *running) bool { return x.event.slot == slotFault }) {
		return nil
	}
	s.looked = time.Now()
	err := s.checkRecovered()
	switch {
	case err == nil:
		s.log("n%d is well, after %.1f s", sick, time.Since(s.sickSince).Seconds())
		s.sick.Store(0)
		s.wellSince = time.Now()
	case time.Since(s.sickSince) > recoveryLimit:
		return fmt.Errorf("n%d is not well after %v: %w", sick, recoveryLimit, err)
	}
	return nil
}
