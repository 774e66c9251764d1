package faulttest

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/proto"
)

func rollBackMain(snapshot string) api.RollbackRequest {
	return api.RollbackRequest{FilePath: api.NewFilePath("/main"), Snapshot: snapshot}
}

// TestRollbackInterrupted crashes the node of a rollback, repeats it on another, and undoes both.
func TestRollbackInterrupted(t *testing.T) {
	for name, crash := range map[string]func(*machine){"kill": (*machine).kill, "power": (*machine).powerOff} {
		scenario(t, name, testtier.Seed(t), func(c *testCluster) {
			w := newWorld(c, 3)
			defer w.unmount()
			takeSnapshot(w)
			snapshot := sortedKeys(w.snapshots)[0]
			w.removeTree(sortedKeys(w.live)[0])
			w.createEntryIn(w.someArea())
			writeFile(w)
			victim := w.leader(mainVolume)
			w.unmount()
			undo := w.crashDuringRollback(victim, snapshot, crash)
			victim.start()
			w.awaitWell()
			if _, err := w.admin().DeleteSnapshot(w.ctx(), api.SnapshotRequest{Volume: "main", Name: snapshot}); !errors.Is(err, cluster.EINVAL) {
				w.fail("deleting the snapshot of an interrupted rollback has the result %v", err)
			}

			rollBack := func(snapshot string, want tree) {
				r, err := w.pick(w.except(victim)).node.Backend().RollBack(w.ctx(), rollBackMain(snapshot), func(api.RollbackProgress) {})
				if w.must(err); r.Undo == "" {
					w.fail("the rollback to %s had nothing to do", snapshot)
				}
				w.checkTree("/main", want)
			}
			rollBack(snapshot, w.snapshots[snapshot])
			rollBack(undo, w.live)
			w.dropSnapshot(snapshot)
			w.checkStored()
		})
	}
}

// crashDuringRollback starts a rollback on m, which crashes after the first steps. It returns the undo snapshot.
func (w *world) crashDuringRollback(m *machine, snapshot string, crash func(*machine)) string {
	begun, ended := make(chan string, 1), make(chan error, 1)
	rollBack, ctx := m.node.Backend().RollBack, w.ctx()
	go func() {
		_, err := rollBack(ctx, rollBackMain(snapshot), func(p api.RollbackProgress) {
			if p.Done == 0 {
				time.Sleep(3 * time.Second) // so that the first step is reported too
			} else if p.Done == 1 {
				begun <- p.Undo
			}
		})
		close(begun)
		ended <- err
	}()
	undo := <-begun
	crash(m)
	if err := <-ended; err == nil || undo == "" {
		w.fail("the crash did not interrupt the rollback, which has the result %v", err)
	}
	return undo
}

// TestRollbackRefusesLateWrites checks that a rollback spares a file that got an unstable write after the undo
// snapshot, and that writes are refused once a second rollback has removed the file.
func TestRollbackRefusesLateWrites(t *testing.T) {
	scenario(t, "relaxed", testtier.Seed(t), func(c *testCluster) {
		w := newWorld(c, 3)
		defer w.unmount()
		takeSnapshot(w)
		nfs := w.nfs()
		f, err := nfs.CreateFile(w.ctx(), w.handle(nfs, "/main/two"), "late", 0o644)
		w.must(err)
		w.must(f.WriteAll(w.ctx(), 0, []byte("old")))
		request := rollBackMain(sortedKeys(w.snapshots)[0])
		_, err = w.admin().RollBack(w.ctx(), request, func(p api.RollbackProgress) {
			if p.Done == 0 {
				w.must(errOf(f.Write(w.ctx(), 0, []byte("new"), proto.Unstable)))
			}
		})
		if err == nil || !strings.Contains(err.Error(), `the first at "/main/two/late"`) {
			w.fail("a rollback that meets a new write has the result %v", err)
		}
		w.must(errOf(w.admin().RollBack(w.ctx(), request, func(api.RollbackProgress) {})))
		if _, err := f.Write(w.ctx(), 0, []byte("end"), proto.Unstable); !errors.Is(err, proto.ErrRofs) {
			w.fail("a later write has the result %v", err)
		}
		if data, err := f.ReadAll(w.ctx()); string(data) != "new" {
			w.fail("the open file has %q, %v", data, err)
		}
	})
}
