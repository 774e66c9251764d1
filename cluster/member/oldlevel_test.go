package member

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/tools/loopback"
)

// An oldNetwork makes the hellos of an endpoint without TLS claim the level of an older program.
type oldNetwork struct {
	peer.Network
	supported cluster.Level
}

func (o oldNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := o.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return &oldConn{Conn: c, supported: o.supported}, nil
}

func (o oldNetwork) Listen(addr string) (net.Listener, error) {
	ln, err := o.Network.Listen(addr)
	return oldListener{ln, o.supported}, err
}

type oldListener struct {
	net.Listener
	supported cluster.Level
}

func (l oldListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &oldConn{Conn: c, supported: l.supported}, nil
}

type oldConn struct {
	net.Conn
	supported cluster.Level
	greeted   atomic.Bool
}

func (c *oldConn) Write(p []byte) (int, error) {
	if !c.greeted.Swap(true) {
		const levelOffset = 26
		p = bytes.Clone(p)
		binary.BigEndian.PutUint16(p[levelOffset:], uint16(c.supported))
		end := len(p) - crc32.Size
		binary.BigEndian.PutUint32(p[end:], crc32.Checksum(p[:end], crc32.MakeTable(crc32.Castagnoli)))
	}
	return c.Conn.Write(p)
}

// startOld starts a node that stands for a program that supports one level, in a cluster of another.
func startOld(t *testing.T, name cluster.NodeID, dir, addr string, supported, level cluster.Level) *testNode {
	t.Helper()
	network := testNetwork
	defer func() { testNetwork = network }()
	testNetwork = oldNetwork{network, supported}
	return startNode(t, name, dir, addr, atLevel(level))
}

// oldCluster returns the running nodes of a cluster of an older program.
func oldCluster(t *testing.T, size int, supported, level cluster.Level) (nodes []*testNode) {
	t.Helper()
	for i := range size {
		nodes = append(nodes, startOld(t, nameOf(i), t.TempDir(), loopback.Any(), supported, level))
	}
	form(t, oneCopy, nodes...)
	if size >= 3 { // of two nodes, only the founder votes
		awaitVoters(t, nodes...)
	}
	eventually(t, "the nodes save each other's addresses", func() bool {
		return !slices.ContainsFunc(nodes, func(n *testNode) bool { return len(n.locator.saved()) < size-1 })
	})
	return nodes
}

func nameOf(index int) cluster.NodeID { return cluster.NodeID(fmt.Sprint("n", index+1)) }

// A raising is a call of RaiseOldLevel.
type raising struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error // valid after done
	reason atomic.Value
}

// startRaising stops a node if it runs, and calls RaiseOldLevel on its data.
func startRaising(t *testing.T, nodes []*testNode, index int) *raising {
	t.Helper()
	n, name := nodes[index], nameOf(index)
	n.stop(t)
	security, err := PeerSecurity(n.dir, name)
	succeed(t, err)
	ep, err := peer.Listen(peer.Config{Self: name, Listen: n.addr, Network: testNetwork, Security: security})
	succeed(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	r := &raising{cancel: cancel, done: make(chan struct{})}
	r.reason.Store("")
	cfg := Config{Self: name, Dir: n.dir, Peer: ep, PeerAddr: n.addr, HeartbeatTimeout: time.Second, CacheBytes: 8 << 20}
	cfg.RDMA = func() RDMAState { return n.rdma }
	go func() {
		defer close(r.done)
		r.err = errors.Join(RaiseOldLevel(ctx, cfg, func(why error) { r.reason.Store(why.Error()) }), ep.Close())
	}()
	t.Cleanup(r.stop)
	return r
}

func (r *raising) stop() {
	r.cancel()
	<-r.done
}

// refusalTime lets a node ask its peers, and hold several elections.
const refusalTime = 2 * explainAfter

// wantWaiting checks that the call still waits after a while, and why.
func (r *raising) wantWaiting(t *testing.T, reason string) {
	t.Helper()
	select {
	case <-r.done:
		t.Fatalf("the wait has ended with error %v", r.err)
	case <-time.After(refusalTime):
	}
	for _, want := range []string{reason, oldLevelAdvice} {
		if got := r.reason.Load().(string); !strings.Contains(got, want) {
			t.Fatalf("the reason is %q, and lacks %q", got, want)
		}
	}
}

// startRaised starts each node as soon as its call has ended, as a server does, and checks the result.
func startRaised(t *testing.T, nodes []*testNode, calls map[int]*raising, paused bool) {
	t.Helper()
	pending := maps.Clone(calls)
	eventually(t, "the level is raised", func() bool {
		for i, r := range pending {
			select {
			case <-r.done:
				succeed(t, r.err)
				nodes[i] = startNode(t, nameOf(i), nodes[i].dir, nodes[i].addr)
				delete(pending, i)
			default:
			}
		}
		return len(pending) == 0
	})
	for i := range calls {
		succeed(t, nodes[i].Ready(within(t, time.Minute)))
		r, err := nodes[i].Registry()
		succeed(t, err)
		if nodes[i].Level() != cluster.OldestLevel || r.Level() != cluster.OldestLevel {
			t.Errorf("%s is at level %d, and its group 0 at %d", nameOf(i), nodes[i].Level(), r.Level())
		}
		if r.DeletionsPaused() != paused {
			t.Errorf("%s: the deletions are paused: %v", nameOf(i), !paused)
		}
	}
}

func stopAll(t *testing.T, nodes []*testNode) {
	for _, n := range nodes {
		n.stop(t)
	}
}

// contentsOf returns the contents of all files below dir.
func contentsOf(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	succeed(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		files[path] = string(data)
		return err
	}))
	return files
}

// TestOldLevelRisesWithoutDeadNode also lets that node return, after the deletions were resumed.
func TestOldLevelRisesWithoutDeadNode(t *testing.T) {
	for level, paused := range map[cluster.Level]bool{1: false, 4: false, 5: true, 8: true, 9: false, 10: false} {
		t.Run(fmt.Sprint(level), simulated(func(t *testing.T) {
			nodes := oldCluster(t, 3, level, level)
			stopAll(t, nodes)
			if _, err := Start(Config{Self: "n1", Dir: nodes[0].dir}); !errors.Is(err, cluster.EVERSION) {
				t.Fatalf("Start below the oldest level: got %v, want EVERSION", err)
			}
			first := startRaising(t, nodes, 0)
			first.wantWaiting(t, "a quorum of its nodes")
			startRaised(t, nodes, map[int]*raising{0: first, 1: startRaising(t, nodes, 1)}, paused)
			succeed(t, nodes[0].PauseDeletions(within(t, time.Minute), false))
			startRaised(t, nodes, map[int]*raising{2: startRaising(t, nodes, 2)}, false)
		}))
	}
}

// TestOldLevelStaysBesideOlderPrograms restarts some nodes of a running cluster, and then puts their program back.
func TestOldLevelStaysBesideOlderPrograms(t *testing.T) {
	for name, c := range map[string]struct {
		size, restarted int
		supported       cluster.Level
	}{
		"one of three":           {3, 1, cluster.Level9},
		"a quorum":               {3, 2, cluster.Level9},
		"one of two":             {2, 1, cluster.Level9},
		"release 0.7":            {3, 2, cluster.Level10},
		"unfinished release 0.8": {3, 2, cluster.Level11},
	} {
		t.Run(name, simulated(func(t *testing.T) {
			nodes := oldCluster(t, c.size, c.supported, cluster.Level9)
			var calls []*raising
			var before []map[string]string
			for i := range c.restarted {
				nodes[i].stop(t)
				before = append(before, contentsOf(t, nodes[i].dir))
				calls = append(calls, startRaising(t, nodes, i))
			}
			for _, r := range calls {
				r.wantWaiting(t, "still runs an older release")
			}
			for i, r := range calls {
				r.stop()
				if !maps.Equal(before[i], contentsOf(t, nodes[i].dir)) {
					t.Errorf("the files of %s have changed", nameOf(i))
				}
				nodes[i] = startOld(t, nameOf(i), nodes[i].dir, nodes[i].addr, c.supported, cluster.Level9)
			}
			r, err := nodes[0].RegistryAt(within(t, time.Minute))
			if err != nil || r.Level() != cluster.Level9 {
				t.Errorf("the cluster has not stayed at level 9 (%v)", err)
			}
		}))
	}
}

// TestOldLevelLeaderAsksEveryMember has a node.json without addresses, like that of a founder of the first release.
func TestOldLevelLeaderAsksEveryMember(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := oldCluster(t, 2, cluster.Level1, cluster.Level1) // only n1 votes
		nodes[0].stop(t)
		id, err := readIdentity(nodes[0].dir, "n1")
		succeed(t, err)
		id.Peers, id.Level = nil, 0
		succeed(t, id.save(nodes[0].dir))
		first := startRaising(t, nodes, 0)
		first.wantWaiting(t, "node n2 still runs an older release")
		startRaised(t, nodes, map[int]*raising{0: first, 1: startRaising(t, nodes, 1)}, false)
	})
}

// TestOldLevelAfterCrash starts from each state that an interrupted raise or Finish can leave.
func TestOldLevelAfterCrash(t *testing.T) {
	pause, raise := &registry.PauseDeletions{Paused: true}, &registry.RaiseLevel{Level: cluster.OldestLevel}
	for name, c := range map[string]struct {
		committed []fsm.Body
		required  cluster.Level
	}{
		"paused":             {committed: []fsm.Body{pause}},
		"raised":             {committed: []fsm.Body{pause, raise}},
		"finishing level 9":  {required: cluster.Level9},
		"finishing level 11": {required: cluster.Level11},
	} {
		t.Run(name, simulated(func(t *testing.T) {
			nodes := oldCluster(t, 3, cluster.Level11, cluster.Level8)
			for _, command := range c.committed {
				_, err := nodes[0].groups.propose0(within(t, time.Minute), command)
				succeed(t, err)
			}
			stopAll(t, nodes)
			calls := map[int]*raising{}
			for i, n := range nodes {
				id, err := readIdentity(n.dir, nameOf(i))
				succeed(t, err)
				id.Level, id.Required = cluster.Level8, c.required
				succeed(t, id.save(n.dir))
				calls[i] = startRaising(t, nodes, i)
			}
			startRaised(t, nodes, calls, true)
		}))
	}
}

// TestOldLevelKeepsExportRights stops a whole cluster of release 0.7, in which a volume with an export of its
// own also inherits one, and every rule admits RDMA clients.
func TestOldLevelKeepsExportRights(t *testing.T) {
	const plain = "192.0.2.0/25(ro) admin(rw,fallback) 192.0.2.0/24(rw,fallback)"
	const withRDMA = "192.0.2.0/25(ro,rdma) admin(rw,fallback,rdma) 192.0.2.0/24(rw,fallback,rdma)"
	for name, c := range map[string]struct {
		rdma    RDMAState // of n3
		started int
		want    string
	}{
		"no node serves RDMA":    {"", 3, plain},
		"a node serves RDMA":     {RDMAServing, 3, withRDMA},
		"a node does not answer": {"", 2, withRDMA},
	} {
		t.Run(name, simulated(func(t *testing.T) {
			nodes := oldCluster(t, 3, cluster.Level10, cluster.Level10)
			inner := placeExportedVolume(t, nodes[0])
			stopAll(t, nodes)
			nodes[2].rdma = c.rdma
			calls := map[int]*raising{}
			for i := range c.started {
				calls[i] = startRaising(t, nodes, i)
			}
			startRaised(t, nodes, calls, false)
			table, err := nodes[0].Exports().Latest(within(t, time.Minute))
			succeed(t, err)
			e, _ := table.Find("/inner")
			if got := strings.Join(exports.Texts(e.Rules), " "); got != c.want {
				t.Errorf("got the rules %s, want %s", got, c.want)
			}
			if !table.Restricted()[inner] {
				t.Error("the volume still inherits")
			}
		}))
	}
}

// placeExportedVolume puts a new volume into a junction of the first one, and exports both to different clients.
func placeExportedVolume(t *testing.T, n *testNode) cluster.VolumeID {
	t.Helper()
	ctx := within(t, time.Minute)
	inner, err := n.CreateVolume(ctx, "inner", oneCopy)
	succeed(t, err)
	body, err := n.groups.propose0(ctx, &registry.AddJunction{Parent: 1, Target: inner.ID, Path: "/j", Dirs: []registry.JunctionDir{{Ino: 5}}})
	succeed(t, err)
	j, _ := registry.DecodeJunction(body)
	succeed(t, n.Junctions().advance(ctx, &j, registry.JunctionActive))
	list, err := parseExports([]registry.Export{
		{Path: "/inner", Volume: inner.ID, Ino: cluster.RootIno, Gen: 1, Rules: []string{"192.0.2.0/25(ro)"}},
		{Path: "/main", Volume: 1, Ino: cluster.RootIno, Gen: 1, Rules: []string{"192.0.2.1(rw)", "192.0.2.0/24(rw)", "admin(rw)"}},
	})
	succeed(t, err)
	_, err = n.Exports().Commit(ctx, &exports.Table{Version: 1, Exports: list})
	succeed(t, err)
	return inner.ID
}

func TestOldLevelWithInterruptedInit(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := []*testNode{startNode(t, "n1", t.TempDir(), loopback.Any())}
		succeed(t, nodes[0].local.update(func(id *identity) { id.Cluster, id.Founder = newUUID(), true }))
		raise := startRaising(t, nodes, 0)
		<-raise.done
		succeed(t, raise.err)
		n := startNode(t, "n1", nodes[0].dir, nodes[0].addr)
		succeed(t, n.Init(within(t, time.Minute), "test", oneCopy))
		if r, err := n.Registry(); err != nil || r.Level() != cluster.OldestLevel {
			t.Errorf("group 0 lacks the oldest level (%v)", err)
		}
	})
}

// TestOldLevelRisesInAllPools has two pools and a data-only node, of which only the founder votes.
func TestOldLevelRisesInAllPools(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var nodes []*testNode
		for i, option := range []func(*Config){inPool("a"), inPool("b"), dataOnly} {
			nodes = append(nodes, startNode(t, nameOf(i), t.TempDir(), loopback.Any(), option, atLevel(cluster.Level8)))
		}
		form(t, oneCopy, nodes...)
		stopAll(t, nodes)
		calls := map[int]*raising{}
		for i := range nodes {
			calls[i] = startRaising(t, nodes, i)
		}
		startRaised(t, nodes, calls, true)
	})
}

// TestOldLevelIgnoresVotesOfPreviousRelease starts an unfinished node of release 0.8 beside one that already
// runs group 0. Together they would have a quorum.
func TestOldLevelIgnoresVotesOfPreviousRelease(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := oldCluster(t, 3, cluster.Level11, cluster.Level10)
		stopAll(t, nodes)
		first := startRaising(t, nodes, 0)
		first.wantWaiting(t, "a quorum of its nodes")
		old := startOld(t, "n2", nodes[1].dir, nodes[1].addr, cluster.Level11, cluster.Level10)
		first.wantWaiting(t, "node n2 still runs an older release")
		if _, err := old.RegistryAt(within(t, refusalTime)); err == nil {
			t.Error("the two nodes form a quorum")
		}
	})
}

func TestOldLevelRisesAfterRecovery(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := oldCluster(t, 3, cluster.Level6, cluster.Level6)
		stopAll(t, nodes)
		succeed(t, (&Recoverer{Self: "n1", Dir: nodes[0].dir, Now: time.Now}).Run())
		startRaised(t, nodes, map[int]*raising{0: startRaising(t, nodes, 0)}, true)
		excluded := startRaising(t, nodes, 1)
		<-excluded.done
		fails(t, "a node that the recovery has left out", excluded.err, "without this node")
	})
}

func TestOldLevelRisesInSecureCluster(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes := votingCluster(t, 3, oneCopy, atLevel(cluster.Level9))
		succeed(t, nodes[0].Security().Convert(within(t, time.Minute)))
		stopAll(t, nodes)
		startRaised(t, nodes, map[int]*raising{0: startRaising(t, nodes, 0), 2: startRaising(t, nodes, 2)}, false)
		startRaised(t, nodes, map[int]*raising{1: startRaising(t, nodes, 1)}, false)
	})
}

func TestJoinRefusesOldLevel(t *testing.T) {
	for _, supported := range []cluster.Level{cluster.Level10, cluster.Level11} {
		simulate(t, func(t *testing.T) {
			old := oldCluster(t, 1, supported, cluster.Level10)[0]
			n := startNode(t, "n2", t.TempDir(), loopback.Any())
			if err := n.Join(within(t, time.Minute), old.addr); !errors.Is(err, cluster.EVERSION) {
				t.Errorf("got %v, want EVERSION", err)
			}
			if r, err := old.Registry(); err != nil || len(r.Nodes()) != 1 || n.Member() {
				t.Errorf("the node has joined a program of level %d (%v)", supported, err)
			}
		})
	}
}
