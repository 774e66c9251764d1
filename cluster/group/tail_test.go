package group

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// openTail opens a log with a tail over a lossy disk, led or not as lead says.
func openTail(t *testing.T, lead *bool) (*tailLog, *lossyDisk) {
	d := newLossyDisk()
	log, _ := d.open()
	tail, err := newTailLog(log)
	if err != nil {
		t.Fatal(err)
	}
	leads := func() bool { return *lead }
	tail.leads.Store(&leads)
	t.Cleanup(func() {
		d.set(false, false)
		_ = tail.Close()
	})
	return tail, d
}

func commands(from, to uint64) (logs []*raft.Log) {
	for i := from; i <= to; i++ {
		logs = append(logs, command(i, 1, []byte("x")))
	}
	return logs
}

// done reports whether f returns within a second of fake time, and later its
// result. It needs a synctest bubble.
func done(f func() error) (bool, <-chan error) {
	synctest.Wait()
	c := make(chan error, 1)
	go func() { c <- f() }()
	select {
	case err := <-c:
		c <- err
		return true, c
	case <-time.After(time.Second):
		return false, c
	}
}

func TestLeaderDoesNotWaitForItsDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lead := false
		tail, d := openTail(t, &lead)
		if err := tail.StoreLogs(commands(1, 3)); err != nil || d.last() != 3 {
			t.Fatalf("a follower's entries are not on disk: %v, %d", err, d.last())
		}
		lead = true
		d.set(true, false)
		for i := uint64(4); i <= 9; i++ {
			if ok, _ := done(func() error { return tail.StoreLogs(commands(i, i)) }); !ok {
				t.Fatal("a leader waits for its disk")
			}
		}
		var l raft.Log
		for i := uint64(1); i <= 9; i++ {
			if err := tail.GetLog(i, &l); err != nil || l.Index != i {
				t.Fatalf("entry %d: %v", i, err)
			}
		}
		first, _ := tail.FirstIndex()
		last, _ := tail.LastIndex()
		if first != 1 || last != 9 || d.last() != 3 || tail.synced.Load() != 3 {
			t.Fatalf("entries %d to %d, on disk to %d, of which it knows %d", first, last, d.last(), tail.synced.Load())
		}
		ok, waited := done(func() error { return tail.waitSynced(9) })
		if ok {
			t.Fatal("entries in memory count as being on disk")
		}
		d.set(false, false)
		if err := <-waited; err != nil || d.last() != 9 || tail.pending() {
			t.Fatalf("%v, on disk to %d", err, d.last())
		}
	})
}

// TestOnlyCommandsStayInMemory: members change by configurations that are on the
// leader's disk, and with them all that comes before.
func TestOnlyCommandsStayInMemory(t *testing.T) {
	testtier.Mutation(t)
	synctest.Test(t, func(t *testing.T) {
		for _, kind := range []raft.LogType{raft.LogConfiguration, raft.LogBarrier, raft.LogNoop} {
			for _, off := range []mutation.Rule{0, mutation.WaitForDisk} {
				mutation.Break(off)
				lead := true
				tail, d := openTail(t, &lead)
				d.set(true, false)
				if err := tail.StoreLogs(commands(1, 2)); err != nil {
					t.Fatal(err)
				}
				ok, stored := done(func() error {
					return tail.StoreLogs([]*raft.Log{command(3, 1, []byte("x")), {Index: 4, Term: 1, Type: kind}})
				})
				mutation.Restore()
				if ok != (off != 0) {
					t.Fatalf("%v without rule %d: returned %v before the disk had it", kind, off, ok)
				}
				d.set(false, false)
				if err := <-stored; err != nil || off == 0 && d.last() != 4 {
					t.Fatalf("%v: on disk to %d, %v", kind, d.last(), err)
				}
			}
		}
	})
}

// TestFormerLeaderWritesItsTailFirst: what does not lead appends behind its tail,
// and cuts only what is on disk.
func TestFormerLeaderWritesItsTailFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lead := true
		tail, d := openTail(t, &lead)
		d.set(true, false)
		if err := tail.StoreLogs(commands(1, 5)); err != nil {
			t.Fatal(err)
		}
		lead = false
		ok, cut := done(func() error { return tail.DeleteRange(4, 5) })
		if ok {
			t.Fatal("entries that are being written were cut")
		}
		d.set(false, false)
		if err := <-cut; err != nil || d.last() != 3 || tail.synced.Load() != 3 {
			t.Fatalf("%v, on disk to %d", err, d.last())
		}
		if err := tail.StoreLogs([]*raft.Log{command(4, 2, []byte("y"))}); err != nil || d.last() != 4 || tail.synced.Load() != 4 {
			t.Fatalf("%v, on disk to %d", err, d.last())
		}
	})
}

// TestTailIsBounded: a leader waits when too much is in memory only.
func TestTailIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lead := true
		tail, d := openTail(t, &lead)
		d.set(true, false)
		big := bytes.Repeat([]byte("x"), 1<<20)
		var n atomic.Uint64
		stored := make(chan error, 1)
		go func() {
			for range 2 * maxTailBytes >> 20 {
				if err := tail.StoreLog(command(n.Load()+1, 1, big)); err != nil {
					stored <- err
					return
				}
				n.Add(1)
			}
			stored <- nil
		}()
		held := func() int {
			tail.mu.Lock()
			defer tail.mu.Unlock()
			return tail.bytes
		}
		soon(t, "the tail does not fill", func() bool { return held() >= maxTailBytes })
		time.Sleep(20 * time.Millisecond)
		if most := maxTailBytes + 2<<20; held() > most || n.Load()<<20 > uint64(most) {
			t.Fatalf("%d bytes in a tail of %d", held(), maxTailBytes)
		}
		d.set(false, false)
		if err := <-stored; err != nil {
			t.Fatal(err)
		}
		soon(t, "it is not written", func() bool { return held() == 0 && d.last() == n.Load() })
	})
}

// TestFailingDiskIsNotLedOn: when the tail cannot be written, a leader gets no
// new entry, what is in memory stays, and nobody takes it for durable. It is
// written when the disk has recovered.
func TestFailingDiskIsNotLedOn(t *testing.T) {
	testtier.Mutation(t)
	synctest.Test(t, func(t *testing.T) {
		for _, off := range []mutation.Rule{0, mutation.StopOnLogError} {
			mutation.Break(off)
			defer mutation.Restore()
			lead := true
			tail, d := openTail(t, &lead)
			d.set(false, true)
			if err := tail.StoreLogs(commands(1, 3)); err != nil {
				t.Fatal(err)
			}
			select {
			case <-tail.failing():
			case <-time.After(5 * time.Second):
				t.Fatal("nobody is told")
			}
			if err := tail.StoreLogs(commands(4, 4)); errors.Is(err, errDisk) != (off == 0) {
				t.Fatalf("a leader's next entry without rule %d: %v", off, err)
			}
			mutation.Restore()
			lead = false
			last, _ := tail.LastIndex()
			if err := tail.StoreLogs(commands(last+1, last+1)); !errors.Is(err, errDisk) {
				t.Fatalf("a follower's next entry: %v", err)
			}
			var l raft.Log
			if err := tail.GetLog(3, &l); err != nil || tail.synced.Load() != 0 {
				t.Fatalf("%v, %d on disk", err, tail.synced.Load())
			}
			ok, waited := done(func() error { return tail.waitSynced(3) })
			if ok {
				t.Fatal("entries that cannot be written count as being on disk")
			}
			d.set(false, false)
			if err := <-waited; err != nil || d.last() != last {
				t.Fatalf("%v, on disk to %d", err, d.last())
			}
			select {
			case <-tail.failing():
				t.Fatal("it still fails")
			default:
			}
		}
	})
}

// TestNobodyWaitsForAFailingDiskAtTheEnd: a member that is stopped does not apply
// what its disk does not have, and does not wait for it.
func TestNobodyWaitsForAFailingDiskAtTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lead := true
		tail, d := openTail(t, &lead)
		d.set(false, true)
		if err := tail.StoreLogs(commands(1, 1)); err != nil {
			t.Fatal(err)
		}
		<-tail.failing()
		_, waited := done(func() error { return tail.waitSynced(1) })
		tail.end()
		if err := <-waited; !errors.Is(err, errTailClosed) || !errors.Is(err, errDisk) {
			t.Fatal(err)
		}
		m := &machine{log: &logStore{diskLog: tail, tail: tail}}
		if err, _ := m.Apply(command(1, 1, []byte("x"))).(error); !errors.Is(err, errDisk) {
			t.Fatalf("applied: %v", err)
		}
		if err := tail.Close(); !errors.Is(err, errDisk) {
			t.Fatalf("closed: %v", err)
		}
	})
}

func TestCloseWritesTheTail(t *testing.T) {
	entries := testtier.Pick[uint64](200, 2000)
	for _, kind := range []LogStore{LogWAL, LogBoltDB} {
		dir := t.TempDir()
		open := func() *tailLog {
			disk, err := openDiskLog(kind, dir, 1<<20)
			if err != nil {
				t.Fatal(err)
			}
			tail, err := newTailLog(disk)
			if err != nil {
				t.Fatal(err)
			}
			return tail
		}
		tail := open()
		leads := func() bool { return true }
		tail.leads.Store(&leads)
		for i := uint64(1); i <= entries; i++ { // the tail is written meanwhile
			if err := tail.StoreLog(command(i, 1, []byte("x"))); err != nil {
				t.Fatal(err)
			}
		}
		if err := tail.Close(); err != nil {
			t.Fatal(err)
		}
		if err := tail.StoreLog(command(entries+1, 1, nil)); !errors.Is(err, errTailClosed) {
			t.Fatalf("%s: stored in a closed log: %v", kind, err)
		}
		tail = open()
		last, err := tail.LastIndex()
		if err != nil || last != entries || tail.synced.Load() != entries {
			t.Fatalf("%s: it ends at %d, %v", kind, last, err)
		}
		if err := tail.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestDeposedLeaderAcknowledgesWhatIsOnItsDisk sends the entries of a leader's
// tail back to it, as another leader that has them does.
func TestDeposedLeaderAcknowledgesWhatIsOnItsDisk(t *testing.T) {
	testtier.Mutation(t)
	for _, off := range []mutation.Rule{0, mutation.SettleTail} {
		disks := lossyDisks{}
		c, l := patient(t, disks.use)
		d, other := disks[l.id], c.followers()[0]
		d.set(false, true)
		if _, _, err := l.group.proposeHere(t.Context(), []byte("b=1")); err == nil || !l.group.log.tail.pending() {
			t.Fatalf("the entry is not in the tail: %v", err)
		}
		last, _ := l.group.log.LastIndex()
		prev, e := new(raft.Log), new(raft.Log)
		if err := errors.Join(l.group.log.GetLog(last-1, prev), l.group.log.GetLog(last, e)); err != nil {
			t.Fatal(err)
		}
		mutation.Break(off)
		request := &raft.AppendEntriesRequest{
			ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(other.id), Addr: []byte(other.id),
			Term: l.group.raft.CurrentTerm() + 100, PrevLogEntry: prev.Index, PrevLogTerm: prev.Term,
			Entries: []*raft.Log{e},
		}
		response := new(raft.AppendEntriesResponse)
		send := func() error {
			return other.group.trans.NetworkTransport.AppendEntries(raft.ServerID(l.id), raft.ServerAddress(l.id), request, response)
		}
		if ok := send() == nil && response.Success; ok != (off != 0) {
			t.Fatalf("without rule %d: acknowledged %v before it is on disk", off, ok)
		}
		d.set(false, false)
		if err := send(); err != nil || !response.Success {
			t.Fatalf("%v, %+v", err, response)
		}
		mutation.Restore()
		if off == 0 && d.last() < e.Index {
			t.Fatal("acknowledged, but not on disk")
		}
		c.close()
	}
}

// TestFailingLogOfALeader: the node steps down without being asked anything, the
// callers are not told that their commands are done, others lead on, and the
// node catches up when its disk has recovered.
func TestFailingLogOfALeader(t *testing.T) {
	disks := lossyDisks{}
	c, l := patient(t, disks.use)
	next := c.followers()[0]
	disks[l.id].set(true, false)
	ended := make(chan error, 1)
	go func() {
		_, _, err := l.group.proposeHere(t.Context(), []byte("b=1"))
		ended <- err
	}()
	soon(t, "the entry is not replicated", func() bool { return disks[next.id].last() > disks[l.id].last() })
	disks[l.id].set(false, true)
	if err := <-ended; err == nil {
		t.Fatal("acknowledged although it is not on the leader's disk")
	}
	soon(t, "it leads on", func() bool { return !l.group.IsLeader() })
	c.propose(c.elect(next), "c=1")
	if l.machine.value("c") != "" {
		t.Fatal("applied before it was on disk")
	}
	disks[l.id].set(false, false)
	c.settle()
	if l.machine.value("c") == "" || l.machine.value("a") == "" {
		t.Fatal("it has not caught up")
	}
}

// TestOnlyVoterWaitsForItsDisk: where no other disk has it, an entry is nowhere
// but in memory.
func TestOnlyVoterWaitsForItsDisk(t *testing.T) {
	d := newLossyDisk()
	c := newCluster(t, 1, func(cfg *Config) { cfg.openDisk = d.open })
	n := c.leader()
	c.propose(n, "a=1")
	c.settle()
	d.set(true, false)
	if err := c.proposeUntil(n, "b=1", func() bool { return n.group.raft.CommitIndex() > d.last() }); !errors.Is(err, context.Canceled) {
		t.Fatalf("acknowledged: %v", err)
	}
	// A read is not held up by what is not committed.
	if _, err := n.group.ReadIndex(t.Context()); err != nil {
		t.Fatal(err)
	}
	if s := n.group.Stats(); n.machine.value("b") != "" || s.Commit != d.last() {
		t.Fatalf("%q is applied; on disk to %d, %+v", n.machine.value("b"), d.last(), s)
	}
	d.powerOff()
	c.kill(n)
	d.set(false, false)
	c.start(n)
	c.propose(n, "c=1")
	if n.machine.value("a") == "" || n.machine.value("b") != "" {
		t.Fatal("not what its disk has")
	}
}

// TestBatchesArePaced: the next batch waits until the one before is on disk, but
// not for a disk that is slow.
func TestBatchesArePaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lead := true
		tail, d := openTail(t, &lead)
		d.set(true, false)
		if err := tail.StoreLogs(commands(1, 1)); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		if err := tail.StoreLogs(commands(2, 2)); err != nil || time.Since(began) != maxTailWait {
			t.Fatalf("a batch waited %v for a disk that does nothing: %v", time.Since(began), err)
		}
		d.set(false, false)
		soon(t, "it is not written", func() bool { return !tail.pending() })
		if tail.drained != nil {
			t.Fatal("the next batch would wait for nothing")
		}
	})
}
