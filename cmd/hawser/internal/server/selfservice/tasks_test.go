package selfservice

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// A slowWork counts its runs, each of which ends when it is released or cancelled.
type slowWork struct {
	table            *taskTable
	release          chan struct{}
	started, running atomic.Int32
}

func withSlowWork(t *testing.T, test func(*testing.T, *slowWork)) {
	synctest.Test(t, func(t *testing.T) {
		w := &slowWork{table: newTaskTable(), release: make(chan struct{})}
		defer w.table.close()
		test(t, w)
	})
}

// read returns the number of the run whose result it gets, or "again".
func (w *slowWork) read(l lane, uid uint32, client string, dir vfs.Ino) string {
	return w.send(l, vfs.ControlCall{Cred: cluster.Cred{UID: uid}, Client: client, Dir: vfs.File{Ino: dir}, Name: fmt.Sprint(l)})
}

// smallDir is a tree that a glance reads completely.
const smallDir = 1000

func (w *slowWork) send(l lane, call vfs.ControlCall) string {
	text, err := w.table.await(context.Background(), &call, l, func(ctx context.Context, _ *task, in lane) ([]byte, error) {
		switch {
		case call.Dir.Ino == smallDir:
			return []byte("small"), nil
		case in != l:
			return nil, errEnough
		}
		run := w.started.Add(1)
		w.running.Add(1)
		defer w.running.Add(-1)
		select {
		case <-w.release:
		case <-ctx.Done():
		}
		return fmt.Append(nil, run), ctx.Err()
	})
	if errors.Is(err, cluster.EAGAIN) {
		return "again"
	}
	if errors.Is(err, errCancelled) {
		return "cancelled"
	}
	return string(text)
}

// TestRetryCollectsResult reads a slow report. The retry must get the result of the first scan, but neither a
// later read nor another client may get it. A warm-up must run once for all clients of a user.
func TestRetryCollectsResult(t *testing.T) {
	for l, want := range map[lane]string{scans: "again again 1 2 3", warmUps: "again again 1 1 2"} {
		withSlowWork(t, func(t *testing.T, w *slowWork) {
			got := w.read(l, 1, "a", 1) + " " + w.read(l, 1, "b", 1)
			close(w.release)
			for _, client := range []string{"a", "b", "a"} {
				got += " " + w.read(l, 1, client, 1)
			}
			if got != want {
				t.Errorf("lane %d: got %q, want %q", l, got, want)
			}
		})
	}
}

// TestConcurrentReadGetsNewScan sends a second READ while the first one waits. It is no retry, so it must not get that result.
func TestConcurrentReadGetsNewScan(t *testing.T) {
	withSlowWork(t, func(t *testing.T, w *slowWork) {
		first := make(chan string)
		go func() { first <- w.read(scans, 1, "a", 1) }()
		synctest.Wait()
		time.AfterFunc(time.Second, func() { close(w.release) })
		if got := w.read(scans, 1, "a", 1) + " " + <-first + " " + w.read(scans, 1, "a", 1); got != "again 1 2" {
			t.Errorf("got %q", got)
		}
	})
}

// TestDirectReadsGetOwnScans sends a READ of another length between the retries of a slow one, as a new command
// does after an interrupted one. The new command must not get the result of the earlier scan.
func TestDirectReadsGetOwnScans(t *testing.T) {
	withSlowWork(t, func(t *testing.T, w *slowWork) {
		earlier, later := vfs.ControlCall{Count: 2000}, vfs.ControlCall{Count: 3000}
		got := w.send(scans, earlier)
		close(w.release)
		got += " " + w.send(scans, later) + " " + w.send(scans, earlier)
		if got != "again 2 1" {
			t.Errorf("got %q", got)
		}
	})
}

// TestSmallTreeOvertakesLongScans fills the lane of the scans. The scan of a small tree must not wait for it.
func TestSmallTreeOvertakesLongScans(t *testing.T) {
	withSlowWork(t, func(t *testing.T, w *slowWork) {
		got := w.read(scans, 1, "a", 1) + " " + w.read(scans, 2, "a", 1) + " " + w.read(scans, 3, "a", smallDir)
		if got != "again again small" {
			t.Errorf("got %q", got)
		}
	})
}

// TestTaskLimits asks for many scans. One user must run one at a time and have a bounded number waiting, the
// node must run two, scans must not delay a status, and all must end once their clients stop asking.
func TestTaskLimits(t *testing.T) {
	withSlowWork(t, func(t *testing.T, w *slowWork) {
		expect := func(when string, want int32) {
			t.Helper()
			synctest.Wait()
			if got := w.running.Load(); got != want {
				t.Errorf("%s: %d tasks run, want %d", when, got, want)
			}
		}
		for dir := range vfs.Ino(2 * maxTasksOfUser) {
			go w.read(scans, 1, "a", dir)
		}
		expect("one user", 1)
		w.table.mu.Lock()
		tickets := len(w.table.tickets)
		w.table.mu.Unlock()
		if tickets != maxTasksOfUser {
			t.Errorf("the user has %d tasks", tickets)
		}
		go w.read(scans, 2, "a", 1)
		go w.read(scans, 3, "a", 1)
		expect("three users", 2)
		go w.read(glances, 1, "a", 1)
		expect("with a status", 3)
		time.Sleep(patience + abandonAfter + time.Second)
		expect("abandoned", 0)
		if len(w.table.tickets)+len(w.table.users) != 0 {
			t.Errorf("the table keeps %v and %v", w.table.tickets, w.table.users)
		}
	})
}

// TestChangesAreLimited uses up one user's changes. That user must wait for the next one, and another user must not.
func TestChangesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Config{})
		defer s.Close()
		admitted := 0
		for range 2 * changeBurst {
			if s.admitChange(1) {
				admitted++
			}
		}
		if admitted != changeBurst || !s.admitChange(2) || s.admitChange(1) {
			t.Errorf("%d changes were admitted, or the users share a limit", admitted)
		}
		time.Sleep(changeInterval)
		if !s.admitChange(1) {
			t.Error("the user cannot make another change later")
		}
	})
}

// TestRetryDoesNotRestartCancelledWarmUp cancels a running and a waiting warm-up. The retries of all their
// clients must learn that, and the user must then be able to warm the same tree again.
func TestRetryDoesNotRestartCancelledWarmUp(t *testing.T) {
	withSlowWork(t, func(t *testing.T, w *slowWork) {
		readAll := func() string {
			return w.read(warmUps, 1, "a", 1) + " " + w.read(warmUps, 1, "b", 1) + " " + w.read(warmUps, 1, "a", 2)
		}
		readAll()
		for key, x := range w.table.unfinishedWarmUps() {
			w.table.cancel(key, x)
		}
		if got := readAll(); got != "cancelled cancelled cancelled" || w.running.Load() != 0 {
			t.Errorf("got %q, and %d tasks run", got, w.running.Load())
		}
		if got := w.read(warmUps, 1, "a", 1); got != "again" || w.running.Load() != 1 {
			t.Errorf("a new warm-up got %q, and %d tasks run", got, w.running.Load())
		}
	})
}
