package monitor

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/internal/activity"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/internal/totals"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// A testNode is a Monitor and its Catalog.
type testNode struct {
	*Monitor
	peers []Node
	disk  optrace.IOLog
	queue atomic.Pointer[map[Queue]ioqueue.Stats]
}

func (n *testNode) queues() map[Queue]ioqueue.Stats {
	if all := n.queue.Load(); all != nil {
		return maps.Clone(*all)
	}
	return nil
}

func (n *testNode) Peers() []Node                    { return n.peers }
func (*testNode) VolumeName(cluster.VolumeID) string { return "main" }

func (*testNode) ClientRecords() map[netip.Addr][]ClientRecord {
	return map[netip.Addr][]ClientRecord{address(0): {{"gpu0", "n2"}}}
}

func (*testNode) Paths(parents map[optrace.File]cluster.Ino) map[optrace.File]string {
	paths := map[optrace.File]string{}
	for f, dir := range parents {
		paths[f] = fmt.Sprintf("/main/%d/%d", dir, f.Ino)
	}
	return paths
}

// withCluster runs test on the nodes n0 to n2, with a fake clock.
func withCluster(t *testing.T, test func(*testing.T, []*testNode)) {
	bubble.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		members, network := []Node{{"n0", "127.0.0.1:1"}, {"n1", "127.0.0.1:2"}, {"n2", "127.0.0.1:3"}}, new(memnet.Network)
		var nodes []*testNode
		var wg sync.WaitGroup
		for i, self := range members {
			e, err := peer.Listen(peer.Config{Self: self.ID, Listen: self.Addr, Network: network})
			if err != nil {
				t.Fatal(err)
			}
			defer e.Close()
			n, events := &testNode{peers: []Node{members[(i+1)%3], members[(i+2)%3]}}, eventlog.New(self.ID)
			n.Monitor = New(Config{
				Self: self.ID, Catalog: n, Peer: e, Events: events, Activity: true, SlowOps: time.Second, Logger: events.Tee(slog.New(slog.DiscardHandler)),
				Queues: n.queues, Totals: totals.NewTable(), FrontEnds: n.Peers,
				Disks: func() map[string]*optrace.IOLog { return map[string]*optrace.IOLog{"/disk": &n.disk} },
			})
			wg.Go(func() { n.Run(ctx) })
			nodes = append(nodes, n)
		}
		defer wg.Wait()
		defer cancel()
		time.Sleep(time.Millisecond) // away from the windows' boundaries
		test(t, nodes)
	})
}

// hang makes the node accept calls and never answer.
func (n *testNode) hang() {
	n.cfg.Peer.Handle(peer.ServiceMonitor, func(ctx context.Context, _ *peer.Request) (peer.Reply, error) {
		<-ctx.Done()
		return peer.Reply{}, ctx.Err()
	})
}

func address(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}) }

// read is a READ by client i of inode 100+i.
func read(i int, bytes uint64) *optrace.Trace {
	t := &optrace.Trace{Client: address(i), Read: bytes}
	t.Describe(optrace.V42, proto.OpRead, optrace.File{Volume: 1, Ino: cluster.Ino(100 + i)})
	return t
}

func want[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// TestTopShowsQueues has work wait in queues of two nodes. Top must list those queues, the slowest first,
// with the mean wait of the last window and the busiest user, and omit them once nothing waits.
func TestTopShowsQueues(t *testing.T) {
	withCluster(t, func(t *testing.T, n []*testNode) {
		disk, dirty, idle := Queue{Reads, "disk", "/d"}, Queue{Writes, "dirty", ""}, Queue{Reads, "store", "1"}
		nextWindow := func() []TopQueue {
			time.Sleep(activity.Window)
			top, err := n[0].Top(t.Context(), TopQuery{ByLoad, 10})
			if err != nil {
				t.Fatal(err)
			}
			return top.Queues
		}
		n[2].queue.Store(&map[Queue]ioqueue.Stats{disk: {Admitted: 100, Waited: time.Hour}})
		nextWindow()
		flooded := ioqueue.Stats{Admitted: 110, Waited: time.Hour + 20*time.Second, Waiting: 9}
		flooded.Busiest = ioqueue.Share{User: ioqueue.Client(1000), Waiting: 8}
		n[2].queue.Store(&map[Queue]ioqueue.Stats{disk: flooded, idle: {Admitted: 5, Running: 1}})
		n[1].queue.Store(&map[Queue]ioqueue.Stats{dirty: {Waiting: 1, Oldest: time.Second, Busiest: ioqueue.Share{Waiting: 1}}})
		rows := nextWindow()
		want(t, "rows", len(rows), 2)
		first, second := rows[0], rows[1]
		got := fmt.Sprintf("%s %s %d %v %d", first.Node, first.Name(), first.Waiting, first.MeanWait, *first.Busiest.UID)
		want(t, "the first row", got, "n2 read disk /d 9 2s 1000")
		want(t, "the second row", second.Name(), "write dirty")
		want(t, "the user of background work", second.Busiest.UID, nil)

		n[2].queue.Store(&map[Queue]ioqueue.Stats{disk: {Admitted: 200, Waited: flooded.Waited}})
		n[1].queue.Store(nil)
		want(t, "rows afterwards", len(nextWindow()), 0)
	})
}

func TestTopSumsNodes(t *testing.T) {
	withCluster(t, func(t *testing.T, n []*testNode) {
		miss := read(0, 2e6)
		miss.AddBlobs(1)
		miss.Spent[optrace.Stores] = 60 * time.Millisecond
		n[0].Observe(read(0, 10e6))
		for _, x := range []*optrace.Trace{miss, read(1, 4e6), read(2, 4e6)} { // client 0 is no candidate here
			n[1].Observe(x)
		}
		n[2].Parents.Set(miss.File, 7)
		time.Sleep(activity.Window)
		top, err := n[0].Top(t.Context(), TopQuery{ByLoad, 1})
		want(t, "error", err, nil)
		want(t, "total", top.Total.Throughput, Throughput{Read: 10e6, Ops: 2})
		want(t, "hit rate", *top.Volumes[0].CacheHit, 0.75)
		want(t, "p99", top.Total.P99.Round(10*time.Millisecond), 60*time.Millisecond)
		want(t, "client", fmt.Sprint(len(top.Clients), top.Clients[0].Names, top.Clients[0].Read), "1 [gpu0] 6e+06")
		want(t, "file", top.Files[0], TopFile{"main", 100, "/main/7/100", Throughput{Read: 6e6, Ops: 1}})

		time.Sleep(historyStep)
		want(t, "history", n[2].History(t.Context(), time.Time{}).Nodes[1].Points[0].Read, 1e6)
		c := n[2].Clients(t.Context()).Clients[0]
		want(t, "client", fmt.Sprint(c.Nodes, c.Protocols, c.Read, c.Idle), "[n0 n1 n2] [NFSv4.2] 12000000 10s")
	})
}

// TestRestorePoints restores points into a node that has recorded one. History must have only those of the
// last hour that precede that point, whatever the clock said when they were saved.
func TestRestorePoints(t *testing.T) {
	withCluster(t, func(t *testing.T, n []*testNode) {
		time.Sleep(historyStep)
		own := n[0].Points()[0]
		recent := Point{Time: own.Time.Add(-time.Minute)}
		n[0].RestorePoints([]Point{{Time: own.Time.Add(-time.Hour)}, recent, own, {Time: own.Time.Add(time.Minute)}})
		got := n[1].History(t.Context(), time.Time{}).Nodes[0].Points
		want(t, "points", fmt.Sprint(got), fmt.Sprint([]Point{recent, own}))
	})
}

func TestTopSumsUsers(t *testing.T) {
	withCluster(t, func(t *testing.T, n []*testNode) {
		as := func(uid uint32, x *optrace.Trace) *optrace.Trace {
			x.SetUser(uid)
			return x
		}
		n[0].Observe(as(7, read(0, 2e6)))
		n[0].Observe(as(7, read(1, 6e6)))
		for uid := range uint32(8) { // user 7 is no candidate here
			n[1].Observe(as(uid, read(2, 4e6-uint64(uid/7)*2e6)))
		}
		time.Sleep(activity.Window)
		top, err := n[2].Top(t.Context(), TopQuery{ByLoad, 1})
		want(t, "error", err, nil)
		u := top.Users[0]
		want(t, "user", fmt.Sprint(len(top.Users), u.UID, u.Client, u.Read), fmt.Sprint(1, 7, address(1), 5e6))
	})
}

func TestEventsOutliveTheirNode(t *testing.T) {
	withCluster(t, func(t *testing.T, n []*testNode) {
		n[0].hang()
		n[1].hang()
		n[2].cfg.Logger.Warn("during a partition", event.Leader.Attr(), "group", 1)
		time.Sleep(2 * callTimeout)
		n[1].cfg.Peer.Handle(peer.ServiceMonitor, n[1].handle)
		time.Sleep(3 * callTimeout)
		n[2].hang()
		got, err := n[0].Events(t.Context(), eventlog.Query{Limit: 10})
		want(t, "error", err, nil)
		want(t, "events and missing nodes", [2]int{len(got.Events), len(got.Missing)}, [2]int{1, 1})
		want(t, "event", fmt.Sprint(got.Events[0].Node, got.Events[0].Fields), "n2[{group 1} {volume main}]")
		top, _ := n[0].Top(t.Context(), TopQuery{ByLoad, 1})
		want(t, "top", fmt.Sprint(len(top.Nodes), len(top.Missing), top.Missing[0].Node), "2 1n2")
	})
}

// TestEventKeepers checks that a node of a large cluster sends its events to few nodes, which are far
// apart, and to others after a failure.
func TestEventKeepers(t *testing.T) {
	catalog := &testNode{}
	for i := range 21 {
		if i != 18 {
			catalog.peers = append(catalog.peers, Node{ID: cluster.NodeID(fmt.Sprintf("n%02d", i))})
		}
	}
	m := &Monitor{cfg: Config{Self: "n18", Catalog: catalog}}
	want(t, "keepers", fmt.Sprint(m.keepers(0)), "[{n19 } {n03 } {n08 } {n13 }]")
	want(t, "after a failure", fmt.Sprint(m.keepers(1)), "[{n20 } {n04 } {n09 } {n14 }]")
}

func TestSlowOpCauses(t *testing.T) {
	withCluster(t, func(t *testing.T, n []*testNode) {
		n[2].disk.Begin(cluster.BlobKey{Group: 1, Blob: 5}) // hangs
		run := func(phase optrace.Phase, blob cluster.BlobID, times int, text string) {
			t.Helper()
			x := read(0, 1)
			x.Began, x.Spent[phase] = optrace.Now(), slowEvery
			x.AddBlobs(blob)
			time.Sleep(slowEvery)
			for range times {
				n[0].Observe(x)
			}
			time.Sleep(time.Second)
			if got := fmt.Sprint(n[0].cfg.Events.Query(eventlog.Query{Limit: eventlog.Keep}).Events); !strings.Contains(got, text) {
				t.Errorf("got %s, want %s", got, text)
			}
		}
		run(optrace.Stores, 5, 1, "{cause disk} {queue 0s} {raft 0s} {network 0s} {disk 5s} {writes 0s} {other 0s} {slowest_disk n2:/disk}")
		run(optrace.Stores, 6, 1, "{cause network}")
		run(optrace.Writes, 0, 1, "{cause writes}")
		run(optrace.Raft, 0, 100, "{cause raft}")
		run(optrace.Queue, 0, 1, "{suppressed ")
		n[0].Observe(read(0, 1))
		want(t, "slow operations", n[0].SlowOps(), 104)
		want(t, "logged", n[0].cfg.Events.Counts()[event.Slow], 4+slowBurst)
	})
}

func TestHistoryIsBounded(t *testing.T) {
	m, at := &Monitor{Recorder: activity.NewRecorder(), cfg: Config{Queues: new(testNode).queues}}, time.Unix(1e9, 0)
	for range 400 {
		m.endWindow(at, at.Add(historyStep))
		at = at.Add(historyStep)
	}
	want(t, "points", len(m.history.points), 360)
	m.endWindow(at, at.Add(-time.Minute))
	want(t, "points after the clock stepped back", len(m.history.points), 354)
}

func TestFullTablesFitInReplies(t *testing.T) {
	testtier.FullOnly(t)
	withCluster(t, func(t *testing.T, n []*testNode) {
		for i := range 20_000 {
			x := read(i, 1e14)
			x.Written, x.Client = 1e14, netip.MustParseAddr(fmt.Sprintf("fd00:ffff:ffff:ffff:ffff:ffff:ffff:%x", 0x1000+i))
			n[1].Observe(x)
		}
		time.Sleep(activity.Window)
		top, _ := n[0].Top(t.Context(), TopQuery{ByLatency, MaxTopLimit})
		want(t, "rows", len(top.Clients), MaxTopLimit)
		want(t, "clients", len(n[0].Clients(t.Context()).Clients), 16_384+1)
	})
}
