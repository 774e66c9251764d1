package faulttest

import (
	"errors"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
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

// TestRollbackRefusesLateWrites checks that a client is told if a rollback removes a file for which
// it has uncommitted data.
func TestRollbackRefusesLateWrites(t *testing.T) {
	scenario(t, "relaxed", testtier.Seed(t), func(c *testCluster) {
		w := newWorld(c, 3)
		defer w.unmount()
		takeSnapshot(w)
		nfs := w.nfs()
		f, err := nfs.CreateFile(w.ctx(), w.handle(nfs, "/main/two"), "late", 0o644)
		w.must(err)
		w.must(f.WriteAll(w.ctx(), 0, []byte("old")))
		var written client.Written
		_, err = w.admin().RollBack(w.ctx(), rollBackMain(sortedKeys(w.snapshots)[0]), func(p api.RollbackProgress) {
			if p.Done == 0 {
				written, err = f.Write(w.ctx(), 0, []byte("new"), proto.Unstable)
				w.must(err)
			}
		})
		w.must(err)
		w.run(time.Minute) // the node tries to commit the data by itself
		if verifier, err := f.Commit(w.ctx()); err == nil && verifier == written.Verifier {
			w.fail("COMMIT confirms a write that is in neither the tree nor the undo snapshot")
		}
		if err := f.WriteAll(w.ctx(), 0, []byte("new")); !errors.Is(err, proto.ErrRofs) {
			w.fail("repeating the write has the result %v", err)
		}
		if data, err := f.ReadAll(w.ctx()); string(data) != "old" {
			w.fail("the open file has %q, %v", data, err)
		}
	})
}
