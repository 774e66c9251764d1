package faulttest

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"path"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

const (
	sampleSize = 128 << 10
	// epochStart is how many files of a small tree a user reads before the tree is warmed.
	epochStart = 64
	trainerUID = 7
)

// A trainingSite is an idle cluster of three nodes. The node writer has written the datasets, and reader serves the epochs.
type trainingSite struct {
	*testCluster
	writer, reader *machine
	root           *client.Client
}

func newTrainingSite(c *testCluster, cacheBytes conf.Size) *trainingSite {
	c.options, c.bucket = options{}, newBucket(1)
	c.tune = func(cfg *conf.Config) { cfg.Cache.Data = cacheBytes }
	s := &trainingSite{testCluster: c, writer: c.found(3)}
	c.clients = c.lan.Boot(clientAddr)
	c.load = &workload{c: c, cancel: func() {}} // it has no clients
	for _, m := range c.machines {
		m.store.readLatency.Store(int64(20 * time.Millisecond / tick))
	}
	s.reader, s.root = c.except(s.writer)[0], s.dial(s.writer, 0)
	c.must(errOf(s.admin().AddRemote(c.ctx(), bucketRequest(remoteName))))
	return s
}

func (s *trainingSite) admin() *api.Endpoints { return &s.writer.node.Backend().Endpoints }

func (s *trainingSite) dial(m *machine, uid uint32) (nfs *client.Client) {
	s.retry("mount", func() (err error) {
		nfs, err = client.Dial(s.ctx(), netip.AddrPortFrom(m.addr, nfsPort).String(), client.Options{UID: uid, GID: uid, Dial: s.clients.Dial})
		return err
	})
	s.t.Cleanup(func() { _ = nfs.Abort() }) // it never fails
	return nfs
}

func sampleAt(name string) []byte { return bytes.Repeat([]byte(name), sampleSize)[:sampleSize] }

// fill creates the directory of a class, with one copy of each of count files. It returns their paths, shuffled.
func (s *trainingSite) fill(class api.Class, mode uint32, count int) (names []string) {
	s.must(s.admin().CreateDirectory(s.ctx(), api.DirectoryRequest{FilePath: api.NewFilePath(class.Path), Mode: mode}))
	class.Copies = 1
	s.retry("class set", func() error { return errOf(s.admin().SetClass(s.ctx(), class)) })
	dir, err := s.root.Walk(s.ctx(), class.Path)
	s.must(err)
	for _, i := range rand.New(rand.NewPCG(1, 1)).Perm(count) {
		name := fmt.Sprint(class.Path, "/", i)
		f, err := s.root.CreateFile(s.ctx(), dir, path.Base(name), 0o644)
		s.must(err)
		s.must(errOf(f.Write(s.ctx(), 0, sampleAt(name), proto.FileSync)))
		s.must(f.Close(s.ctx()))
		names = append(names, name)
	}
	rand.New(rand.NewPCG(2, 2)).Shuffle(count, func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names
}

func (s *trainingSite) seal(dir string) {
	s.must(errOf(s.admin().Seal(s.ctx(), dir)))
	s.await(func() string {
		if d, err := s.admin().Dataset(s.ctx(), dir); err != nil || d.State != api.DatasetSealed {
			return fmt.Sprintf("%s is %+v, %v", dir, d, err)
		}
		return ""
	})
}

func (s *trainingSite) export(dir, options string) {
	only := api.Export{Path: dir, Clients: []string{"*(rw,no_root_squash,insecure" + options + ")"}}
	s.must(errOf(s.admin().ChangeExports(s.ctx(), api.ExportRequest{Action: api.ExportSet, Exports: []api.Export{only}})))
	time.Sleep(time.Second)
}

// readFile opens a file before it reads it, like Linux, so that the READ may find its data being loaded already.
func (s *trainingSite) readFile(nfs *client.Client, name string) ([]byte, error) {
	dir, err := nfs.Walk(s.ctx(), path.Dir(name))
	if err != nil {
		return nil, err
	}
	f, _, err := nfs.Open(s.ctx(), dir, path.Base(name), &client.OpenHow{})
	if err != nil {
		return nil, err
	}
	data, err := calls4{nfs}.read(s.ctx(), target{f.FH(), f.Stateid()}, 0, sampleSize)
	return data, errors.Join(err, f.Close(s.ctx()))
}

// read reads and checks files. It may run beside the test's goroutine.
func (s *trainingSite) read(nfs *client.Client, names []string) {
	for _, name := range names {
		data, err := s.readFile(nfs, name)
		if err != nil || !bytes.Equal(data, sampleAt(name)) {
			s.t.Errorf("%s has other contents, or the error %v", name, err)
			return
		}
	}
}

func (s *trainingSite) cacheOf(m *machine) blobcache.Usage {
	list, err := s.admin().Caches(s.ctx())
	s.must(err)
	for _, cache := range list {
		if cache.Node == m.name {
			return cache.Memory
		}
	}
	return blobcache.Usage{}
}

// wantCached lets any warm-up finish, and checks how many files the cache of a node holds, apart from its bookkeeping.
func (s *trainingSite) wantCached(what string, m *machine, least, most int64) {
	s.t.Helper()
	time.Sleep(5 * time.Second)
	if got := s.cacheOf(m).Bytes / sampleSize; got < least || got > most+most/100 {
		s.fail("after %s, %s has cached %d files, want %d to %d", what, m, got, least, most)
	}
}

func (s *trainingSite) wantWarmUps(what string, want int) {
	s.t.Helper()
	time.Sleep(time.Second)
	list, err := s.admin().Jobs(s.ctx())
	s.must(err)
	got := 0
	for _, job := range list.Jobs {
		if strings.HasPrefix(job.Name, "warm-up of /main/set for user") {
			got++
		}
	}
	if got != want {
		s.fail("after %s, %d warm-ups are jobs, want %d", what, got, want)
	}
}

// TestEpochs checks when a user's reads of a sealed tree start a warm-up, and what that warm-up loads.
func TestEpochs(t *testing.T) {
	run := func(name string, play func(*testCluster)) { scenario(t, name, testtier.Seed(t), play) }
	run("first", playFirstEpoch)
	run("threads", playEpochWithThreads)
	run("crowd", playSampleOfCrowd)
	run("asked", playWarmUpBesideEpoch)
	run("omitted", playEpochWithOmissions)
	run("none", playEpochsWithoutWarmUp)
	run("budget", playEpochBeyondBudget)
	run("cancelled", playCancelledEpoch)
	run("shared", playSharedEpoch)
	run("faults", playEpochUnderFaults)
	run("export", playEpochInInnerExport)
}

// playFirstEpoch checks that samples load nothing extra, even those of two users together. One more file
// must load the rest, on that node alone.
func playFirstEpoch(c *testCluster) {
	s := newTrainingSite(c, 128<<20)
	names := s.fill(api.Class{Path: "/main/set"}, 0o755, 100)
	s.seal("/main/set")
	third := c.except(s.writer, s.reader)[0]
	trainer := s.dial(s.reader, trainerUID)
	s.read(trainer, names[:epochStart-1])
	s.read(s.dial(s.reader, trainerUID+1), names[90:])
	s.wantCached("two samples", s.reader, epochStart+9, epochStart+9)
	s.read(trainer, names[epochStart-1:epochStart])
	s.wantCached("the start of an epoch", s.reader, 100, 100)
	s.wantCached("an epoch on another node", third, 0, 0)
	s.read(trainer, names)
	if cache := s.cacheOf(s.reader); cache.Misses+cache.Prefetches != epochStart+10 {
		c.fail("the readers have loaded more than their samples: %+v", cache)
	}
}

// playEpochWithThreads reads a tree on three disks with 64 threads. The warm-up must outrun the threads, and load most files.
func playEpochWithThreads(c *testCluster) {
	const threads, perThread = 64, 15
	s := newTrainingSite(c, 1<<30)
	names := s.fill(api.Class{Path: "/main/set"}, 0o755, 0)
	for i := range threads {
		s.root = s.dial(c.machines[i%3], 0)
		names = append(names, s.fill(api.Class{Path: fmt.Sprint("/main/set/", i)}, 0o755, perThread)...)
	}
	rand.New(rand.NewPCG(3, 3)).Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	s.seal("/main/set")
	for _, m := range c.machines {
		m.store.readLatency.Store(int64(100 * time.Millisecond / tick))
	}
	var trainers []*client.Client
	for range threads {
		trainers = append(trainers, s.dial(s.reader, trainerUID))
	}
	began := time.Now()
	var readers sync.WaitGroup
	for i, trainer := range trainers {
		readers.Go(func() { s.read(trainer, names[i*perThread:][:perThread]) })
	}
	readers.Wait()
	cache := s.cacheOf(s.reader)
	own := cache.Misses + cache.Prefetches
	c.note("the epoch took %v, and its threads have loaded %d of %d files", time.Since(began), own, len(names))
	if own > uint64(len(names)/2) {
		c.fail("the warm-up has not outrun the threads")
	}
}

// playSampleOfCrowd has many clients of one user wait for the same few files together, which is still a sample.
func playSampleOfCrowd(c *testCluster) {
	const ranks, sample = 32, 5
	s := newTrainingSite(c, 128<<20)
	names := s.fill(api.Class{Path: "/main/set"}, 0o755, 40)
	s.seal("/main/set")
	for _, m := range c.machines {
		m.store.readLatency.Store(int64(100 * time.Millisecond / tick))
	}
	var trainers []*client.Client
	for range ranks {
		trainers = append(trainers, s.dial(s.reader, trainerUID))
	}
	var readers sync.WaitGroup
	for _, trainer := range trainers {
		readers.Go(func() { s.read(trainer, names[:sample]) })
	}
	readers.Wait()
	s.wantCached("a crowd's sample", s.reader, sample, sample)
}

// playWarmUpBesideEpoch checks that a warm-up which a user asks for does not wait for the slow warm-up of an epoch.
func playWarmUpBesideEpoch(c *testCluster) {
	s := newTrainingSite(c, 128<<20)
	s.fill(api.Class{Path: "/main/other"}, 0o755, 0)
	trainer, _ := s.beginSlowWarmUp()
	s.export("/", ",max_user_bandwidth=1MiB,self_service")
	_, err := s.readFile(trainer, path.Join("/main/other", vfs.ControlDir, "warm"))
	s.must(err)
	s.wantWarmUps("another warm-up", 1)
}

// playEpochWithOmissions warms a tree, of whose directories only the first and the last may be loaded.
func playEpochWithOmissions(c *testCluster) {
	s := newTrainingSite(c, 128<<20)
	cold := api.Tier{Remote: remoteName, RemoteAfter: "1s"}
	names := s.fill(api.Class{Path: "/main/set"}, 0o755, 80)
	s.fill(api.Class{Path: "/main/set/private"}, 0o700, 3)
	s.fill(api.Class{Path: "/main/set/none", ReadAhead: "none"}, 0o755, 5)
	s.fill(api.Class{Path: "/main/set/cold", Tier: cold}, 0o755, 7)
	s.fill(api.Class{Path: "/main/set/asked", Tier: cold, ReadAhead: "1MiB"}, 0o755, 11)
	time.Sleep(time.Minute) // for the moves to the bucket
	s.seal("/main/set")
	before := c.bucket.bytesRead.Load()
	s.read(s.dial(s.reader, trainerUID), names[:epochStart])
	s.wantCached("the start of an epoch", s.reader, 80+11, 80+11)
	if fetched := (c.bucket.bytesRead.Load() - before) / sampleSize; fetched != 11 {
		c.fail("the warm-up has fetched %d files from the bucket", fetched)
	}
}

// playEpochsWithoutWarmUp begins epochs in trees that are not sealed, have readahead=none, or are large for the sample or the cache.
func playEpochsWithoutWarmUp(c *testCluster) {
	const count = epochStart + 10
	s := newTrainingSite(c, 320<<20)
	trainer, cached := s.dial(s.reader, trainerUID), int64(0)
	begin := func(what string, names []string) {
		s.read(trainer, names[:epochStart])
		cached += epochStart
		s.wantCached(what, s.reader, cached, cached)
	}
	withHole := func(dir string, size uint64) []string {
		names := s.fill(api.Class{Path: dir}, 0o755, count)
		fh, err := s.root.Walk(s.ctx(), names[count-1])
		s.must(err)
		s.must(s.root.Setattr(s.ctx(), fh, client.Stateid{}, &client.SetAttr{Size: &size}))
		s.seal(dir)
		return names
	}
	begin("reads of a writable tree", s.fill(api.Class{Path: "/main/writable"}, 0o755, count))
	names := s.fill(api.Class{Path: "/main/none", ReadAhead: "none"}, 0o755, count)
	s.seal("/main/none")
	begin("reads with readahead=none", names)
	begin("reads of a small share of a tree", withHole("/main/sampled", 280<<20))

	s.reader.conf.Cache.Data = 64 << 20
	s.reader.stop()
	s.reader.start()
	s.awaitWell()
	trainer, cached = s.dial(s.reader, trainerUID), 0
	begin("reads of a tree that exceeds the cache", withHole("/main/large", 60<<20))
}

// playEpochBeyondBudget reads a tree that fits beside pinned files. One warm-up must load a quarter of the rest of the cache.
func playEpochBeyondBudget(c *testCluster) {
	const pinned, count, budget = 32, 200, (256 - 32) / 4
	s := newTrainingSite(c, 32<<20)
	s.fill(api.Class{Path: "/main/pinned"}, 0o755, pinned)
	s.must(errOf(s.admin().Warm(c.ctx(), api.WarmRequest{Path: "/main/pinned", Pin: true}, func(api.WarmResult) {})))
	names := s.fill(api.Class{Path: "/main/set"}, 0o755, count)
	s.seal("/main/set")
	trainer, before := s.dial(s.reader, trainerUID), s.cacheOf(s.reader)
	s.read(trainer, names[:epochStart])
	s.wantCached("the start of an epoch", s.reader, pinned+epochStart+budget/4, pinned+epochStart+budget)
	s.read(trainer, names)
	if after := s.cacheOf(s.reader); after.Pinned != before.Pinned || after.Misses+after.Prefetches < count-budget {
		c.fail("the epoch has changed the cache from %+v to %+v", before, after)
	}
}

// beginSlowWarmUp begins an epoch under a limit of bandwidth, in an export without self_service. The limit must keep the warm-up running.
func (s *trainingSite) beginSlowWarmUp() (trainer *client.Client, unread []string) {
	names := s.fill(api.Class{Path: "/main/set"}, 0o755, 200)
	s.seal("/main/set")
	s.export("/", ",max_user_bandwidth=1MiB")
	trainer = s.dial(s.reader, trainerUID)
	s.read(trainer, names[:epochStart])
	s.wantWarmUps("the start of an epoch", 1)
	return trainer, names[epochStart:]
}

// playCancelledEpoch checks that the rest of an epoch does not start a cancelled warm-up again.
func playCancelledEpoch(c *testCluster) {
	s := newTrainingSite(c, 128<<20)
	trainer, unread := s.beginSlowWarmUp()
	s.must(errOf(s.admin().CancelWarmUps(c.ctx(), api.CancelWarmRequest{FilePath: api.NewFilePath("/main/set")})))
	s.wantWarmUps("the cancellation", 0)
	s.read(trainer, unread[:100])
	s.wantWarmUps("further reads", 0)
	s.wantCached("further reads", s.reader, epochStart+100, 190)
}

// playSharedEpoch checks that a node which joins an epoch ends its warm-up. It then lets all nodes
// share an epoch on limited links, of which each must load only its own files.
func playSharedEpoch(c *testCluster) {
	const share = 100
	s := newTrainingSite(c, 256<<20)
	names := s.fill(api.Class{Path: "/main/shared"}, 0o755, 3*share)
	s.seal("/main/shared")
	_, unread := s.beginSlowWarmUp()
	third := c.except(s.writer, s.reader)[0]
	s.read(s.dial(third, trainerUID+1), unread[:16])
	s.wantWarmUps("another user's reads on another node", 1)
	s.read(s.dial(third, trainerUID), unread[16:32])
	s.wantWarmUps("the user's reads on another node", 0)

	s.export("/", "")
	before := map[*machine]int64{}
	var ranks sync.WaitGroup
	for i, m := range c.machines {
		before[m] = s.cacheOf(m).Bytes / sampleSize
		m.setSpeed(memnet.Speed{Rate: 20 << 20})
		trainer := s.dial(m, trainerUID)
		ranks.Go(func() { s.read(trainer, names[i*share:][:share]) })
	}
	ranks.Wait()
	for _, m := range c.except(s.writer) {
		s.wantCached("a shared epoch", m, before[m]+share, before[m]+share+1)
	}
}

// playEpochUnderFaults stops a node during its warm-up. The next process must warm the tree, although a node is cut off.
func playEpochUnderFaults(c *testCluster) {
	s := newTrainingSite(c, 128<<20)
	_, unread := s.beginSlowWarmUp()
	s.reader.stop()
	s.reader.start()
	s.awaitWell()
	s.wantWarmUps("a restart", 0)
	s.export("/", "")
	c.isolate(c.except(s.writer, s.reader)[0], memnet.Drop)
	time.Sleep(serveWithin)
	s.read(s.dial(s.reader, trainerUID), unread[:epochStart])
	s.wantCached("the start of an epoch", s.reader, 200, 200)
}

// playEpochInInnerExport checks that a warm-up stays within the export, if that is a part of the sealed tree.
func playEpochInInnerExport(c *testCluster) {
	s := newTrainingSite(c, 128<<20)
	s.fill(api.Class{Path: "/main/set"}, 0o755, 10)
	names := s.fill(api.Class{Path: "/main/set/part"}, 0o755, 80)
	s.seal("/main/set")
	s.export("/main/set/part", "")
	s.read(s.dial(s.reader, trainerUID), names[:epochStart])
	s.wantCached("the start of an epoch", s.reader, 80, 80)
}
