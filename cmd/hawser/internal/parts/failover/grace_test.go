package failover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pebblefs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/lostlocks"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/nfsd/nlmhost"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

const (
	clientLease = 10 * time.Second
	// outage is how long a part of a graceNode fails. It ends between two steps of a graceKeeper.
	outage = 6*graceEvery + graceEvery/2

	ourIdentity, otherIdentity cluster.IdentityID = 1, 2
)

// A graceNode is a node of pool a, with a real registry. The pool has the live volumes 1 and 2 and the deleted
// volume 3, and pool b has volume 4. The first grace period of pool a has ended, and its second is open.
type graceNode struct {
	*testing.T
	machine       *fsm.Machine
	index         uint64
	first, second uint64 // the indexes of the grace periods
	holders       map[uint64][]byte
	log           strings.Builder
	front         *FrontEnd
	began         time.Time

	failing  string        // the name of a call that fails at first
	failsFor time.Duration // how long that call fails
	started  func()        // runs once the front-end has loaded the grace period

	mu     sync.Mutex
	events map[string][]time.Duration
}

func newGraceNode(t *testing.T) *graceNode {
	m, err := fsm.Open(fsm.Options{Dir: "g0", FS: pebblefs.NewMem(), Core: registry.New(), CacheBytes: 4 << 20, MemTableBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	n := &graceNode{T: t, machine: m, failsFor: outage, started: func() {}, events: map[string][]time.Duration{}}
	n.do(&registry.InitCluster{UUID: registry.UUID{1}, Name: "c"})
	for i, pool := range []string{"a", "b"} {
		node := cluster.NodeID(pool)
		n.do(&registry.PutNode{ID: node, PeerAddr: "a:1", Roles: registry.AllRoles, Pool: pool, Incarnation: registry.UUID{2}})
		n.do(&registry.PutIdentity{Addr: netip.MustParsePrefix(fmt.Sprintf("192.0.2.%d/24", i+1)), Pool: pool})
	}
	for i, pool := range []string{"a", "a", "a", "b"} {
		voters := []cluster.NodeID{cluster.NodeID(pool)}
		n.do(&registry.CreateVolume{Name: fmt.Sprint("v", i+1), Class: cluster.Class{Copies: 1}, Voters: voters, Pool: pool})
	}
	n.do(&registry.DeleteVolume{ID: 3, Keep: uint64(time.Hour)})
	n.first = n.beginGrace()
	n.do(&registry.UpdateGrace{Pool: "a", End: n.first})
	n.second = n.beginGrace()
	return n
}

func (n *graceNode) view() registry.View { return registry.View{Reader: n.machine.Reader()} }

func (n *graceNode) do(b fsm.Body) {
	n.Helper()
	n.index++
	entry := cluster.Entry{Index: n.index, Term: 1, Command: fsm.AppendCommand(nil, fsm.Envelope{Time: 1}, b)}
	if _, err := fsm.SplitResult(n.machine.Apply([]cluster.Entry{entry})[0]); err != nil {
		n.Fatalf("%T%+v: %v", b, b, err)
	}
}

// beginGrace recovers volume 1, and returns the index of the grace period.
func (n *graceNode) beginGrace() uint64 {
	v, _ := n.view().Volume(1)
	n.do(&registry.StopVolume{ID: 1, Step: v.Move.Step})
	return n.index
}

// putClient records an NFSv4.1 client that has finished its reclaims after a recovery.
func (n *graceNode) putClient(id, recovery uint64) {
	const plain, hasRecovery = 1, 1 << 13
	var e xdr.Encoder
	e.Uint32(plain | hasRecovery)
	e.Uint32(1) // slot
	e.Uint32(1) // minor version
	e.String("owner")
	e.FixedOpaque(make([]byte, 20)) // verifier, principal and peer
	e.Bool(true)                    // RECLAIM_COMPLETE
	e.FixedOpaque(make([]byte, 16)) // no sessions and no extension
	e.Uint64(recovery)
	e.Bool(true) // it may reclaim
	i, _ := n.view().Identity(cluster.ClientIdentity(id))
	n.do(&registry.PutClient{Identity: i.ID, Epoch: i.Epoch, ID: id, Record: e.Bytes()})
}

func ourClient(number uint32) uint64 { return cluster.MakeClientID(ourIdentity, 0, number) }

// putHost lists the NFSv3 client 198.51.100.number, which knows of a grace period.
func (n *graceNode) putHost(number byte, knows uint64) {
	host := registry.LockHost{Identity: ourIdentity, Client: netip.AddrFrom4([4]byte{198, 51, 100, number})}
	n.do(&registry.UpdateGrace{Host: host, Knows: knows})
}

func (n *graceNode) note(event string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.events[event] = append(n.events[event], time.Since(n.began))
}

// want compares the times of an event since the start of the front-end.
func (n *graceNode) want(event string, times ...time.Duration) {
	n.Helper()
	if got := n.events[event]; !slices.Equal(got, times) {
		n.Errorf("%s: at %v, want %v", event, got, times)
	}
}

func (n *graceNode) wantLogged(text string, times int) {
	n.Helper()
	if got := strings.Count(n.log.String(), text); got != times {
		n.Errorf("%q was logged %d times, want %d:\n%s", text, got, times, &n.log)
	}
}

func (n *graceNode) failure(call string) error {
	if call == n.failing && time.Since(n.began) < n.failsFor {
		return cluster.EIO
	}
	return nil
}

func (n *graceNode) registryFor(call string) (registry.View, error) {
	if err := n.failure(call); err != nil {
		return registry.View{}, err
	}
	return n.view(), nil
}

func (n *graceNode) Registry() (registry.View, error) { return n.registryFor("Registry") }

func (n *graceNode) RegistryAt(context.Context) (registry.View, error) {
	return n.registryFor("RegistryAt")
}

func (n *graceNode) Valid() bool { return n.failure("Valid") == nil }

func (n *graceNode) Suspended(id cluster.VolumeID) bool {
	return id == 2 && n.failure("Suspended") != nil
}

func (n *graceNode) EndGrace(_ context.Context, pool string, index uint64) error {
	if err := n.failure("EndGrace"); err != nil {
		return err
	}
	n.note("end")
	n.do(&registry.UpdateGrace{Pool: pool, End: index})
	return nil
}

func (n *graceNode) Volume(id cluster.VolumeID) (*member.Volume, error) {
	if id > 2 || id == 2 && n.failure("Volume") != nil || id == 1 && n.failure("Orphan") != nil {
		return nil, cluster.ENOENT
	}
	return &member.Volume{}, nil
}

func (n *graceNode) Holders(*vfs.Request, uint64, uint64) (map[uint64][]byte, error) {
	return n.holders, n.failure("Holders")
}

func (n *graceNode) ReleaseClient(ctx context.Context, client uint64) error {
	if n.failure("a volume hangs") != nil {
		<-ctx.Done()
		return ctx.Err()
	}
	if err := n.failure("ReleaseClient"); err != nil {
		return err
	}
	if err := n.failure("ReleaseClient, except for notes"); err != nil && client != volume.NoteClient {
		return err
	}
	n.note(fmt.Sprint("release ", client))
	return nil
}

// start makes a front-end that ends after a lifetime.
func (n *graceNode) start(lifetime time.Duration) {
	f := &FrontEnd{obsolete: make(chan struct{}), nfs4: nfs4.Config{Lease: clientLease, Courtesy: time.Hour}}
	f.cfg.Logger = slog.New(slog.NewTextHandler(&n.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	f.ctx, f.cancel = context.WithTimeout(n.Context(), lifetime)
	f.grace.load(n.view(), "a")
	n.front, n.began = f, time.Now()
	n.started()
}

// run runs the graceKeeper of a new front-end until it has nothing more to do.
func (n *graceNode) run() {
	n.start(2 * time.Minute)
	k := &graceKeeper{
		FrontEnd: n.front, member: n, files: n,
		readIndex:      func(context.Context, *member.Volume) (uint64, error) { return 1, n.failure("ReadIndex") },
		unreachable:    func() bool { return n.failure("network") != nil },
		notifyReturned: func() { n.note("notify returned hosts") },
		listHolders: func(context.Context, registry.View, *member.Volume) error {
			n.note("list holders")
			return n.failure("listHolders")
		},
		reportUnreclaimed: func(registry.View, lostlocks.Volume) { n.note("report") },
		notify: func(ctx context.Context) {
			n.note("notify")
			<-ctx.Done()
			n.note("stop notifying")
		},
	}
	k.run()
	n.front.cancel()
	n.front.wg.Wait()
}

// TestStepsOfGrace follows a grace period in a pool without clients. Once the front-end has seen its end, it must admit
// new locks without a restart, stop telling hosts to reclaim, and begin to tell those that return.
func TestStepsOfGrace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newGraceNode(t)
		n.run()
		n.want("list holders", graceEvery, graceEvery)
		n.want("notify", graceEvery)
		n.want("report", graceEvery, graceEvery)
		n.want("end", graceEvery)
		n.want("stop notifying", 2*graceEvery)
		n.want("notify returned hosts", 2*graceEvery)
		n.wantLogged("failed", 0)
		if n.front.grace.open.Load() || isClosed(n.front.obsolete) {
			t.Error("the front-end still refuses new locks, or restarts")
		}
	})
}

// TestLengthOfGrace checks that a grace period ends at once unless a client of its pool may have more to reclaim.
// Then it must outlast the keepalive of an NFSv4 client, or a lease and the time to call the NFSv3 clients that have not been told.
func TestLengthOfGrace(t *testing.T) {
	for name, x := range map[string]struct {
		prepare func(*graceNode)
		end     time.Duration
	}{
		"no client needs it": {func(n *graceNode) {
			n.putClient(ourClient(1), n.second)
			n.putClient(cluster.MakeClientID(otherIdentity, 0, 1), 0)
			n.putHost(1, 0)
		}, graceEvery},
		"an NFSv4 client has not returned": {func(n *graceNode) { n.putClient(ourClient(1), n.first) }, 90*time.Second + graceEvery},
		"an NFSv3 client has been told":    {func(n *graceNode) { n.putHost(1, n.second) }, clientLease + graceEvery},
		"many NFSv3 clients have not been told": {func(n *graceNode) {
			for i := range byte(maxNotices / 2) {
				n.putHost(i, n.first)
			}
		}, clientLease + time.Second + graceEvery},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			n := newGraceNode(t)
			x.prepare(n)
			n.run()
			n.want("end", x.end)
		})
	}
}

// TestGraceWaitsForNetwork checks that clients have a whole lease for their reclaims after their network has returned.
func TestGraceWaitsForNetwork(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newGraceNode(t)
		n.putHost(1, n.second)
		n.failing = "network"
		n.run()
		n.want("end", outage.Truncate(graceEvery)+graceEvery+clientLease)
	})
}

// TestGraceWaitsForVolumes makes a volume unavailable in several ways. No NFSv3 client may be told
// meanwhile, and the clients must have a whole lease afterwards.
func TestGraceWaitsForVolumes(t *testing.T) {
	for _, call := range []string{"Volume", "Suspended", "ReadIndex", "Valid", "listHolders", "Orphan"} {
		bubble.Run(t, call, func(t *testing.T) {
			n := newGraceNode(t)
			n.putHost(1, n.second)
			n.failing = call
			n.run()
			available := outage.Truncate(graceEvery) + graceEvery
			n.want("notify", available)
			n.want("end", available+clientLease)
		})
	}
}

// TestGraceWaitsForHolders makes a volume unavailable in a pool without listed clients. The volume may name holders, so the
// grace period must wait for it. For an orphan, it must wait only for a lease, and then report the other volume's losses.
func TestGraceWaitsForHolders(t *testing.T) {
	const failsFor = 2*clientLease + graceEvery/2
	for call, end := range map[string]time.Duration{
		"Volume": 2 * clientLease, "listHolders": 2 * clientLease, "Valid": 2 * clientLease, "Orphan": clientLease,
	} {
		bubble.Run(t, call, func(t *testing.T) {
			n := newGraceNode(t)
			n.failing, n.failsFor = call, failsFor
			n.run()
			n.want("end", end+graceEvery)
			if call == "Orphan" {
				n.want("report", end+graceEvery)
			}
		})
	}
}

// TestEndOfGraceIsRetried lets the first attempt to end a grace period fail. The NFSv3 clients that lose their
// locks must be named once, and no others. The holders of each volume must be listed only once.
func TestEndOfGraceIsRetried(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newGraceNode(t)
		for number, knows := range []uint64{0, n.first, n.second} {
			n.putHost(byte(number), knows)
		}
		n.failing, n.failsFor = "EndGrace", clientLease+2*graceEvery
		n.run()
		n.want("end", n.failsFor)
		n.wantLogged("failed to end", 1)
		n.want("list holders", graceEvery, graceEvery)
		n.want("report", clientLease+graceEvery, clientLease+graceEvery)
		for number, times := range []int{1, 1, 0} {
			n.wantLogged(fmt.Sprint("198.51.100.", number), times)
		}
	})
}

// TestNotesEndBeforeGrace lets the deletion of the notes fail for a while. The grace period must not end before it.
// A deletion that hangs must be retried after a lease. If another recovery has begun, its notes must stay.
func TestNotesEndBeforeGrace(t *testing.T) {
	releaseNotes := fmt.Sprint("release ", volume.NoteClient)
	repaired := outage.Truncate(graceEvery) + graceEvery
	for call, end := range map[string]time.Duration{
		"ReleaseClient": repaired, "RegistryAt": repaired, "a volume hangs": graceEvery + clientLease + graceEvery,
	} {
		bubble.Run(t, call, func(t *testing.T) {
			n := newGraceNode(t)
			n.failing = call
			n.run()
			n.want("end", end)
			n.want(releaseNotes, end, end+graceEvery+sweepAfter)
		})
	}
	bubble.Run(t, "another recovery", func(t *testing.T) {
		n := newGraceNode(t)
		n.start(time.Minute)
		defer n.front.cancel()
		n.beginGrace()
		(&graceKeeper{FrontEnd: n.front, member: n, files: n}).endGrace()
		n.want(releaseNotes)
	})
}

// TestGraceIsInterrupted begins another grace period, or closes the registry, while a front-end waits for reclaims.
// The front-end must keep refusing new locks and release nothing. It must restart for the new grace period.
func TestGraceIsInterrupted(t *testing.T) {
	for name, restarts := range map[string]bool{"another recovery": true, "no registry": false} {
		bubble.Run(t, name, func(t *testing.T) {
			n := newGraceNode(t)
			n.holders = map[uint64][]byte{ourClient(1): nil}
			if restarts {
				n.started = func() { n.beginGrace() }
			} else {
				n.failing = "Registry"
			}
			n.run()
			n.want("end")
			n.want(fmt.Sprint("release ", ourClient(1)))
			if open, restarted := n.front.grace.open.Load(), isClosed(n.front.obsolete); !open || restarted != restarts {
				t.Errorf("new locks wait: %v; the front-end restarts: %v", open, restarted)
			}
		})
	}
}

// TestUnreclaimedStateIsReleased starts a front-end after the end of a grace period. It must release the holders
// without a record, also after a failure.
func TestUnreclaimedStateIsReleased(t *testing.T) {
	for call, attempts := range map[string]time.Duration{
		"none": 1, "Holders": 2, "RegistryAt": 2, "ReleaseClient": 2, "ReleaseClient, except for notes": 2,
	} {
		bubble.Run(t, call, func(t *testing.T) {
			n := newGraceNode(t)
			recorded := ourClient(1)
			n.putClient(recorded, n.second)
			n.do(&registry.UpdateGrace{Pool: "a", End: n.second})
			n.holders = map[uint64][]byte{recorded: nil, ourClient(3): nil, ourClient(4): nil}
			n.failing, n.failsFor = call, 2*sweepAfter
			n.run()
			n.want(fmt.Sprint("release ", recorded))
			for _, client := range []uint64{ourClient(3), ourClient(4), volume.NoteClient} {
				n.want(fmt.Sprint("release ", client), attempts*sweepAfter)
			}
			n.want("notify returned hosts", 0)
		})
	}
}

// TestLastEndedGrace checks that a grace period counts as ended only once the front-end has seen its end, and
// that the front-end can be signalled when a host returns that has missed a grace period.
func TestLastEndedGrace(t *testing.T) {
	n := newGraceNode(t)
	var g gracePeriod
	g.load(n.view(), "a")
	during := g.lastEnded()
	g.open.Store(false)
	if after := g.lastEnded(); during != n.first || after != n.second {
		t.Errorf("got %d and then %d, want %d and then %d", during, after, n.first, n.second)
	}
	g.hostReturned.Notify()
	if len(g.hostReturned) != 1 {
		t.Error("the signal is lost")
	}
}

// TestGraceRunsOnlyAfterRecovery checks that a front-end has nothing to do in a pool without any recovery,
// but waits for reclaims in the first grace period of a pool.
func TestGraceRunsOnlyAfterRecovery(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := newGraceNode(t)
		for index, want := range []time.Duration{0, graceEvery / 2} {
			n.start(graceEvery / 2)
			n.front.grace.index, n.front.grace.ended = uint64(index), 0
			n.front.runGrace()
			if took := time.Since(n.began); took != want {
				t.Errorf("with the index %d, it ran for %v, want %v", index, took, want)
			}
			n.front.cancel()
			n.front.wg.Wait()
		}
	})
}

// TestMissedGrace checks that a host which knows only of the first of two grace periods has missed the
// second as soon as that has ended, also if the front-end began while it was open.
func TestMissedGrace(t *testing.T) {
	const first, second = 10, 20
	g := &gracePeriod{index: second, ended: first}
	g.open.Store(true)
	if !g.missedBy(first-1) || g.missedBy(first) {
		t.Error("while the second is open, only a host that does not know the first must have missed one")
	}
	g.open.Store(false)
	if !g.missedBy(first) || g.missedBy(second) {
		t.Error("after the second, only a host that does not know it must have missed one")
	}
}

// startMember starts a node on a network in memory, in a bubble. The node is in no cluster yet.
func startMember(t *testing.T, onApply func(cluster.GroupID, cluster.Entry, []byte)) *member.Node {
	t.Cleanup(func() { time.Sleep(time.Minute) }) // lets the timers of the stopped node expire
	ep, err := peer.Listen(peer.Config{Self: "n1", Listen: "127.0.0.1:0", Network: new(memnet.Network), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	n, err := member.Start(member.Config{
		Self: "n1", Dir: t.TempDir(), Peer: ep, PeerAddr: ep.Addr().String(), Roles: registry.AllRoles,
		Stores: func() []member.StoreReport { return nil },
		Busy:   func() bool { return false }, HookFaults: func() member.HookFaults { return nil }, Crashes: func() int { return 0 },
		RDMA: func() (none member.RDMAState) { return none }, LostAfter: func() time.Duration { return time.Hour },
		HeartbeatTimeout: time.Second, DownAfter: time.Minute, FenceAfter: time.Hour, DiskTimeout: time.Hour,
		CacheBytes: 8 << 20, ProbeDisk: func(int) error { return nil }, OnApply: onApply,
	})
	if err != nil {
		t.Fatal(errors.Join(err, ep.Close()))
	}
	t.Cleanup(func() {
		if err := errors.Join(n.Close(), ep.Close()); err != nil {
			t.Error(err)
		}
	})
	return n
}

// initWithFile makes a node a cluster, whose only volume has the file f.
func initWithFile(t *testing.T, n *member.Node) vfs.File {
	if err := errors.Join(n.Init(t.Context(), "c", cluster.Class{Copies: 1}), n.Ready(t.Context())); err != nil {
		t.Fatal(err)
	}
	v := n.Volumes()[0]
	if err := v.Commit(t.Context(), volume.Create{Dir: cluster.RootIno, Name: "f", Type: cluster.TypeRegular, Gen: 1}); err != nil {
		t.Fatal(err)
	}
	entry, _ := v.View().Lookup(cluster.RootIno, "f")
	return vfs.File{Volume: v.Info.ID, Ino: entry.Ino}
}

// TestLostReclaimIsReported checks that the event for a lost reclaim names the client and the file, and that
// there is no event while the node lacks the registry or the volume.
func TestLostReclaimIsReported(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var log strings.Builder
		n := startMember(t, nil)
		f := &FrontEnd{cfg: Config{Member: n, LostLocks: lostlocks.NewReporter(slog.New(slog.NewTextHandler(&log, nil)))}}
		lock := vfs.Lock{Client: 0xabc}
		f.reportLostReclaim(vfs.File{Volume: 1, Ino: cluster.RootIno}, lock)
		file := initWithFile(t, n)
		f.reportLostReclaim(vfs.File{Volume: file.Volume + 1, Ino: file.Ino}, lock)
		if log.Len() > 0 {
			t.Errorf("got a report without a volume: %s", &log)
		}
		f.reportLostReclaim(file, lock)
		if want := `holder="client 0000000000000abc" file=/main/f`; !strings.Contains(log.String(), want) {
			t.Errorf("got the report %q, want it to contain %q", &log, want)
		}
	})
}

// TestHoldersOfLaggingReplicaAreTold recovers a volume, and delays the note of a dropped lock in the local replica for
// longer than a step may take. The front-end must wait for the note, and tell the holder to reclaim.
func TestHoldersOfLaggingReplicaAreTold(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const lag = graceTimeout + 2*graceEvery + graceEvery/2
		var lags atomic.Bool
		n := startMember(t, func(id cluster.GroupID, _ cluster.Entry, _ []byte) {
			if id != cluster.ClusterGroup && lags.Swap(false) {
				time.Sleep(lag)
			}
		})
		file := initWithFile(t, n)
		r, err := n.Registry()
		if err != nil {
			t.Fatal(err)
		}
		info, _ := r.Volume(file.Volume)
		if err := n.StopVolume(t.Context(), info, n.Survey(t.Context(), r, info)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(20 * time.Second) // the node continues the volume
		v, err := n.Volume(file.Volume)
		if err != nil {
			t.Fatal(err)
		}

		var told []netip.Addr
		f := &FrontEnd{obsolete: make(chan struct{}), fs: &vfs.System{}, nfs4: nfs4.Config{Lease: clientLease}}
		f.cfg = Config{Member: n, Logger: slog.New(slog.DiscardHandler)}
		f.cfg.Notify = func(_ context.Context, _, client netip.Addr, _ uint64) error {
			told = append(told, client)
			return nil
		}
		own, err := n.ClaimOwnIdentity(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		f.own.Store(&servedIdentity{id: own})
		f.grace.load(r, info.Pool)
		f.ctx, f.cancel = context.WithTimeout(t.Context(), lag+3*graceEvery)
		defer f.cancel()

		o := nlmhost.Owner{Addr: lockHost(1).Client, Name: "host", SVID: 7}
		key := nlmhost.Key(stateKey(f.cluster.Key))
		dropped := volume.LockInfo{Owner: key.Digest(o, "7@host", netip.MustParseAddr("127.0.0.1")), Client: cluster.FirstNLMClient, Wire: o.Encode()}
		lags.Store(true)
		for _, c := range []fsm.Body{
			volume.Create{Dir: cluster.RootIno, Name: "slow", Type: cluster.TypeRegular, Gen: 1},
			volume.PutState{Ino: file.Ino, State: dropped.Note()},
		} {
			f.wg.Go(func() {
				if err := v.Commit(t.Context(), c); err != nil {
					t.Error(err)
				}
			})
			synctest.Wait()
		}
		f.runGrace()
		f.wg.Wait()
		if !slices.Equal(told, []netip.Addr{o.Addr}) {
			t.Errorf("told %v to reclaim, want %v", told, o.Addr)
		}
	})
}
