package faulttest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"path"
	"reflect"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/nfsd/client"
)

// remoteName is the name of the bucket in the cluster.
const remoteName = "lake"

// copyRemoteName is the same bucket for lifecycle copies, which a remote with a key refuses.
const copyRemoteName = "outbox"

// areaClasses has the areas, with the classes that they begin with.
var areaClasses = map[string]api.Class{"one": {Copies: 1}, "two": {Copies: 2, Consistency: "relaxed"}, "three": {Copies: 3}}

// A world is a cluster together with the model of what it must contain. Only the scenario's
// goroutine uses it, so the cluster's background jobs are the only source of concurrency.
type world struct {
	*testCluster
	sessions  map[*machine]*client.Client
	pending   []outcome
	serial    int // makes names unique
	steps     int
	renewed   time.Time         // the leases of the sessions
	verifiers map[string]uint64 // of the WRITEs to each volume since its last recovery

	live      tree
	removed   tree // by `hawser rm`, and kept for an undo
	purging   bool // the scratch area exists
	netted    bool // nettedArea exists
	snapshots map[string]tree
	backup    tree     // the newest, which may be unfinished
	standby   bool     // the volume that follows the backups exists
	guest     bool     // the volume for junctions exists
	junction  string   // the entry that has it
	guestData []byte   // of its file
	scheduled bool     // the scheduled snapshots of this hour have been taken
	keys      []string // the encryption keys, of which the last is in use
	quotas    map[string]bool
	rules     map[string]bool
	pinned    map[string]string // by area, the entry that its symbolic link points to
	site      site
	locks     *lockOracle // nil without locksFeature
}

// worldIO is the size in bytes of the largest READ and WRITE of the model's clients.
const worldIO = 128 << 10

// An outcome is what a background job must achieve.
type outcome struct {
	kind    jobKind
	missing func() string // describes what has not happened yet, or returns ""
}

// A jobKind lets an action wait for the outcomes that it depends on.
type jobKind int

const (
	entryJob  jobKind = iota // changes an entry
	backupJob                // writes or reads the newest backup
)

// newEmptyWorld forms a cluster whose jobs act within seconds, and adds the remotes.
func newEmptyWorld(c *testCluster, nodes int) *world {
	c.options = options{}
	c.bucket = newBucket(c.rng.Uint64())
	if c.rng.IntN(2) == 0 {
		c.bucket.EnableVersioning()
	}
	c.collect = collect.Pace{Orphans: time.Second, Rest: 10 * time.Second, Soon: 3 * time.Second}
	c.tune = func(cfg *conf.Config) {
		cfg.EC.After, cfg.EC.Every, cfg.Pack.After, cfg.Pack.Every = 2*time.Second, time.Second, 4*time.Second, 2*time.Second
		cfg.Store.FreeDelay, cfg.NFS.Lease = 2*time.Second, 10*time.Second
		cfg.Migrate.Directories = []string{path.Join(c.dir, migrationSources)}
	}
	founder := c.found(nodes)
	c.clients = c.lan.Boot(netip.MustParseAddr("10.0.0.200"))
	c.load = &workload{c: c, cancel: func() {}} // it has no clients
	w := &world{
		testCluster: c, sessions: map[*machine]*client.Client{}, live: tree{}, removed: tree{}, snapshots: map[string]tree{},
		quotas: map[string]bool{}, rules: map[string]bool{}, pinned: map[string]string{},
	}
	for _, name := range []string{remoteName, copyRemoteName} {
		c.must(errOf(founder.node.Backend().AddRemote(c.ctx(), bucketRequest(name))))
	}
	return w
}

// newWorld is newEmptyWorld with the areas and some entries.
func newWorld(c *testCluster, nodes int) *world {
	w := newEmptyWorld(c, nodes)
	for _, area := range sortedKeys(areaClasses) {
		w.mkdir(area)
		class := areaClasses[area]
		class.Path = inMain(area)
		administer(w, w.admin().SetClass, class)
		w.createEntryIn(area)
		w.createEntryIn(area)
	}
	return w
}

// bucketRequest adds the simulated bucket as a remote.
func bucketRequest(name string) api.RemoteRequest {
	return api.RemoteRequest{Name: name, URL: "s3://" + name, Endpoint: new("https://bucket.invalid"), Keys: new(api.RemoteKeys(bucketCredentials))}
}

func inMain(name string) string { return path.Join("/main", name) }

// admin returns the admin API. Each call goes to a random node.
func (w *world) admin() *api.Endpoints {
	var anyNode api.Endpoints
	for _, r := range api.Routes {
		in := func(e *api.Endpoints) reflect.Value { return reflect.ValueOf(e).Elem().FieldByName(r.Name) }
		in(&anyNode).Set(reflect.MakeFunc(r.Type, func(args []reflect.Value) []reflect.Value {
			return in(&w.pick(w.running()).node.Backend().Endpoints).Call(args)
		}))
	}
	return &anyNode
}

// administer repeats an admin call until it succeeds. After a failed attempt, which may have
// had its effect, the errors in repeated count as success.
func administer[Request, Reply any](w *world, call func(context.Context, Request) (Reply, error), req Request, repeated ...cluster.Errno) (reply Reply) {
	w.t.Helper()
	first := true
	w.retry(fmt.Sprintf("the request %+v", req), func() (err error) {
		reply, err = call(w.ctx(), req)
		if !first && slices.ContainsFunc(repeated, func(e cluster.Errno) bool { return errors.Is(err, e) }) {
			return nil
		}
		first = false
		return err
	})
	return reply
}

// someServer returns a running node of the pool that serves the volumes.
func (w *world) someServer() *machine {
	return w.pick(slices.DeleteFunc(w.running(), func(m *machine) bool { return m.pool() != w.pool }))
}

// nfs returns a client of a random node.
func (w *world) nfs() *client.Client { return w.nfsOf(w.someServer()) }

func (w *world) nfsOf(m *machine) *client.Client {
	if w.sessions[m] == nil {
		w.retry("mount", func() (err error) {
			w.sessions[m], err = client.Dial(w.ctx(), netip.AddrPortFrom(m.addr, nfsPort).String(), client.Options{Slots: burstBlocks, MaxIO: worldIO, Dial: w.clients.Dial})
			return err
		})
	}
	return w.sessions[m]
}

func (w *world) unmount() {
	for m, nfs := range w.sessions {
		if nfs != nil {
			_ = nfs.Abort() // never fails
		}
		delete(w.sessions, m)
	}
}

// closeSessions is unmount for clients that tell the servers.
func (w *world) closeSessions() {
	for m, nfs := range w.sessions {
		if nfs != nil {
			w.must(nfs.Close(w.ctx()))
		}
		delete(w.sessions, m)
	}
}

// await is testCluster.await, during which the clients renew their leases.
func (w *world) await(missing func() string) {
	w.t.Helper()
	w.testCluster.await(func() string {
		w.renewLeases()
		return missing()
	})
}

func (w *world) renewLeases() {
	if time.Since(w.renewed) < 3*time.Second {
		return
	}
	for _, m := range w.running() {
		if nfs := w.sessions[m]; nfs != nil {
			_ = calls4{nfs}.renew(w.ctx()) // the client's next action meets a lasting error too
		}
	}
	w.renewed = time.Now()
}

// expect records the outcome of a job that has been started.
func (w *world) expect(kind jobKind, missing func() string) {
	w.pending = append(w.pending, outcome{kind, missing})
}

// poll forgets the outcomes that have been reached.
func (w *world) poll() {
	w.pending = slices.DeleteFunc(w.pending, func(o outcome) bool { return o.missing() == "" })
}

// awaitJobs waits for the outcomes of some kinds of jobs.
func (w *world) awaitJobs(kinds ...jobKind) {
	w.t.Helper()
	w.await(func() (missing string) {
		w.pending = slices.DeleteFunc(w.pending, func(o outcome) bool {
			if missing != "" || !slices.Contains(kinds, o.kind) {
				return false
			}
			missing = o.missing()
			return missing == ""
		})
		return missing
	})
}

// awaitWell waits until health is OK. A migration that is held or incomplete stays a problem until
// its outcome has attended to it.
func (w *world) awaitWell() {
	w.t.Helper()
	w.awaitJobs(entryJob)
	w.testCluster.awaitWell()
}

// disturb lets some time pass after an action, and regularly injects a fault.
func (w *world) disturb() {
	if w.steps++; w.steps%5 == 0 {
		f, _ := oneOf(w.rng, bucketFaults)
		d := time.Duration(1+w.rng.IntN(5)) * time.Second
		w.note("the bucket %s for %v", f.name, d)
		w.bucket.failFor(d, f)
	}
	w.runUpTo([]time.Duration{10 * time.Millisecond, 200 * time.Millisecond, time.Second}[w.rng.IntN(3)])
	if w.steps%9 != 0 {
		return
	}
	victim := w.leader(mainVolume) // it runs the jobs
	if w.rng.IntN(4) == 0 {
		victim = w.pick(w.machines)
	}
	[]func(){victim.kill, victim.powerOff}[w.rng.IntN(2)]()
	w.runUpTo(4 * time.Second) // the others may or may not replace it meanwhile
	w.restartAfterCrash(victim)
}

// restartAfterCrash starts a machine, and closes the files that its crash has left open, as the manual advises.
// No action keeps a file open beyond its end.
func (w *world) restartAfterCrash(m *machine) {
	m.start()
	administer(w, w.admin().CloseFiles, "/main")
	if w.guest {
		administer(w, w.admin().CloseFiles, "/"+guestVolume)
	}
}

func (w *world) newName(prefix string) string {
	w.serial++
	return fmt.Sprint(prefix, w.serial)
}

func (w *world) someArea() string {
	area, _ := oneOf(w.rng, sortedKeys(areaClasses))
	return area
}

func (w *world) newEntryName(area string) string { return path.Join(area, w.newName("e")) }

// someEntry returns an entry that matches, and in which no job is changing anything.
func (w *world) someEntry(match func(*entry) bool) (string, *entry) {
	name, _ := oneOf(w.rng, w.live.names(func(e *entry) bool { return match(e) && !w.live.touches(e, isBusy) }))
	return name, w.live[name]
}

// someFile returns the path of a file in such an entry, or nil. It never picks a marker.
func (w *world) someFile() (string, *file) {
	dir, e := w.someEntry(anyEntry)
	if e == nil {
		return "", nil
	}
	name, _ := oneOf(w.rng, slices.DeleteFunc(sortedKeys(e.files), func(name string) bool { return name == marker }))
	return path.Join(dir, name), e.files[name]
}

// someData returns bytes that are stored inline, in a blob that gets packed, or in a larger one.
func (w *world) someData() []byte {
	data := make([]byte, []int{1, 20 << 10, 70 << 10, 280 << 10}[w.rng.IntN(4)]+w.rng.IntN(8<<10))
	_, _ = rand.NewChaCha8([32]byte{byte(w.rng.Uint32()), byte(w.rng.Uint32()), byte(w.rng.Uint32())}).Read(data) // never fails
	return data
}
