package group

import (
	"bufio"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// commandsAfter returns a request of term 1 with count commands that follow the index previous.
func commandsAfter(previous uint64, count int) *raft.AppendEntriesRequest {
	req := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: previous, PrevLogTerm: 1}
	for i := range uint64(count) {
		l := &raft.Log{Index: previous + 1 + i, Term: 1}
		l.Data, l.Extensions = seal(fmt.Appendf(nil, "k%d=v", l.Index))
		req.Entries = append(req.Entries, l)
	}
	return req
}

// TestWhichRequestsAreJoined offers one more request to an append of two requests, which ends at index 12.
func TestWhichRequestsAreJoined(t *testing.T) {
	room := maxJoinedBytes - 2*entryBytes(commandsAfter(10, 1).Entries[0]) - entryBytes(&raft.Log{})
	data := make([]byte, room+1)
	ofSize := func(size int) *raft.AppendEntriesRequest {
		req := commandsAfter(12, 1)
		req.Entries[0].Data = data[:size]
		return req
	}
	for _, c := range []struct {
		name   string
		next   *raft.AppendEntriesRequest
		joined bool
	}{
		{name: "the next entry", next: commandsAfter(12, 1), joined: true},
		{name: "no entry", next: commandsAfter(12, 0), joined: true},
		{name: "a gap", next: commandsAfter(13, 1)},
		{name: "an overlap", next: commandsAfter(11, 2)},
		{name: "another term", next: &raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 12, PrevLogTerm: 1}},
		{name: "another previous term", next: &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 12}},
		{name: "the most entries", next: commandsAfter(12, maxAppendEntries-2), joined: true},
		{name: "too many entries", next: commandsAfter(12, maxAppendEntries-1)},
		{name: "the most bytes", next: ofSize(room), joined: true},
		{name: "too many bytes", next: ofSize(room + 1)},
	} {
		var j joinedAppend
		j.join(commandsAfter(10, 1))
		j.join(commandsAfter(11, 1))
		requests, entries := 2, 2
		if c.joined {
			requests++
			entries += len(c.next.Entries)
		}
		if got := j.join(c.next); got != c.joined {
			t.Errorf("%s: join returned %t", c.name, got)
		}
		if j.requests != requests || len(j.req.Entries) != entries {
			t.Errorf("%s: %d requests with %d entries, want %d with %d", c.name, j.requests, len(j.req.Entries), requests, entries)
		}
	}
}

// A steppedFollower is a member in a bubble. The test acts as its leader, and completes its syncs one by one.
type steppedFollower struct {
	t       *testing.T
	group   *Group
	disk    *lossyDisk
	conn    net.Conn
	replies chan bool // their verdicts
	ended   atomic.Bool
}

// newSteppedFollower returns a follower that is syncing the entry at index 1.
func newSteppedFollower(t *testing.T) *steppedFollower {
	disks := lossyDisks{}
	c := newCluster(t, 0, disks.use)
	c.network = func(cluster.NodeID) peer.Network { return new(memnet.Network) }
	n := c.addNode("n2")
	near, far := net.Pipe()
	f := &steppedFollower{t: t, group: n.group, disk: disks[n.id], conn: near, replies: make(chan bool, wideWindow)}
	f.disk.set(true, false)
	t.Cleanup(func() {
		f.disk.set(false, false)
		_ = near.Close()
	})
	go func() {
		_ = f.group.trans.serveAppends(far, "n1")
		f.ended.Store(true)
	}()
	go func() {
		r := bufio.NewReader(near)
		for {
			resp, err := readReply(r)
			if err != nil {
				return
			}
			f.replies <- resp.Success
		}
	}()
	f.send(commandsAfter(0, 1))
	return f
}

func (f *steppedFollower) send(requests ...*raft.AppendEntriesRequest) {
	for _, req := range requests {
		noError(f.t, writeAppend(bufio.NewWriter(f.conn), req))
	}
	synctest.Wait()
}

// sync completes one write. The log on disk must then end at last, and the new replies must have the verdicts want.
func (f *steppedFollower) sync(last uint64, want ...bool) {
	f.t.Helper()
	f.disk.passOne()
	synctest.Wait()
	if got := f.disk.last(); got != last {
		f.t.Fatalf("the log on disk ends at %d, want %d", got, last)
	}
	var got []bool
	for len(f.replies) > 0 {
		got = append(got, <-f.replies)
	}
	if !slices.Equal(got, want) {
		f.t.Fatalf("the verdicts are %v, want %v", got, want)
	}
}

// TestJoinedAppends sends requests to a follower during a sync, and checks its replies after each sync.
func TestJoinedAppends(t *testing.T) {
	bubble.Run(t, "all are accepted after one sync", func(t *testing.T) {
		f := newSteppedFollower(t)
		commit := commandsAfter(3, 0)
		commit.LeaderCommitIndex = 2
		f.send(commandsAfter(1, 2), commit, commandsAfter(3, 1))
		f.sync(1, true)
		f.sync(4, true, true, true)
		if got := f.group.Applied(); got != 2 {
			t.Errorf("the follower has applied index %d, want 2", got)
		}
	})
	bubble.Run(t, "all are refused if the sync fails", func(t *testing.T) {
		f := newSteppedFollower(t)
		f.send(commandsAfter(1, 1), commandsAfter(2, 1))
		f.sync(1, true)
		f.disk.set(true, true)
		f.sync(1, false, false)
	})
	bubble.Run(t, "a request after a gap is refused alone", func(t *testing.T) {
		f := newSteppedFollower(t)
		f.send(commandsAfter(1, 1), commandsAfter(3, 0))
		f.sync(1, true)
		f.sync(2, true, false)
	})
	bubble.Run(t, "a request beyond the limit begins the next append", func(t *testing.T) {
		f := newSteppedFollower(t)
		const end = 1 + maxAppendEntries
		f.send(commandsAfter(1, maxAppendEntries), commandsAfter(end, 1))
		f.sync(1, true)
		f.send(commandsAfter(end+1, 1))
		f.sync(end, true)
		f.sync(end+2, true, true)
	})
	bubble.Run(t, "a corrupt entry ends the stream", func(t *testing.T) {
		f := newSteppedFollower(t)
		corrupt := commandsAfter(2, 1)
		corrupt.Entries[0].Data[0]++
		f.send(commandsAfter(1, 1), corrupt)
		f.sync(1, true)
		if !f.ended.Load() {
			t.Error("the stream is still served")
		}
	})
	bubble.Run(t, "a closed stream ends after its active append", func(t *testing.T) {
		f := newSteppedFollower(t)
		noError(t, f.conn.Close())
		synctest.Wait()
		if f.ended.Load() {
			t.Error("the stream has ended during the sync")
		}
		f.sync(1)
		if !f.ended.Load() {
			t.Error("the stream is still served")
		}
	})
}

// commitsLostInSharedSync cuts the power of both followers while they sync joined appends. It returns
// how many of the entries that the leader has applied are on neither follower's disk.
func commitsLostInSharedSync(t *testing.T) uint64 {
	disks := lossyDisks{}
	c, _ := idleCluster(t, disks.use)
	leader, followers := c.nodes[0].group, []*lossyDisk{disks["n2"], disks["n3"]}
	for _, d := range followers {
		d.set(true, false)
	}
	for i := range 5 {
		go func() { _, _, _ = leader.Propose(t.Context(), fmt.Appendf(nil, "k%d=v", i)) }()
		time.Sleep(2 * maxBatchDelay)
	}
	for _, d := range followers {
		d.passOne()
	}
	time.Sleep(maxRest)
	var durable uint64
	for _, d := range followers {
		d.powerOff()
		durable = max(durable, d.last())
	}
	return max(leader.Applied(), durable) - durable
}

func TestPowerCutDuringSharedSync(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		if lost := commitsLostInSharedSync(t); lost > 0 {
			t.Errorf("a majority lacks %d committed entries", lost)
		}
	})
}

func TestEarlyRepliesToJoinedAppendsLoseCommits(t *testing.T) {
	testtier.Mutation(t)
	mutation.Break(mutation.JoinedSyncs)
	defer mutation.Restore()
	bubble.Test(t, func(t *testing.T) {
		if commitsLostInSharedSync(t) == 0 {
			t.Error("nothing was lost: the test would not notice that the rule is broken")
		}
	})
}

// TestCommitsShareSyncs proposes a command in each millisecond of virtual time to a group with slow disks.
// A command waits for a follower's sync in progress and for its own. It may wait for a third sync, because
// machine.ApplyBatch needs all the entries that were committed with it on the leader's disk.
func TestCommitsShareSyncs(t *testing.T) {
	const syncTime = 40 * time.Millisecond
	bubble.Test(t, func(t *testing.T) {
		var latency atomic.Int64
		c, _ := idleCluster(t, lossyDisks{}.use, func(cfg *Config) {
			cfg.WriteFault = func() error {
				time.Sleep(time.Duration(latency.Load()))
				return nil
			}
		})
		latency.Store(int64(syncTime))
		took := make([]time.Duration, 200)
		var proposers sync.WaitGroup
		for i := range took {
			proposers.Go(func() {
				begun := time.Now()
				if _, _, err := c.nodes[0].group.Propose(t.Context(), fmt.Appendf(nil, "k%d=v", i)); err != nil {
					t.Error(err)
				}
				took[i] = time.Since(begun)
			})
			time.Sleep(time.Millisecond)
		}
		proposers.Wait()
		latency.Store(0)
		if slowest := slices.Max(took); slowest > 3*syncTime+maxRest+maxBatchDelay+maxTailWait {
			t.Errorf("a commit took %v, with syncs of %v", slowest, syncTime)
		}
		c.settle()
	})
}
