package faulttest

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
)

// TestCommandsOnCutOffNode isolates a node in the middle of a rollback, and then gives it more
// commands. All must fail with the cause before a command with a timeout of 30 s gives up.
func TestCommandsOnCutOffNode(t *testing.T) {
	single(t, func(c *testCluster) {
		w := newWorld(c, 3)
		takeSnapshot(w)
		snapshot := sortedKeys(w.snapshots)[0]
		w.removeTree(sortedKeys(w.live)[0])
		w.unmount()
		victim := w.pick(w.except(w.leader(mainVolume)))
		b := victim.node.Backend()

		var isolated time.Time
		var rescue *time.Timer // ends the fault if the rollback hangs
		_, err := b.RollBack(w.ctx(), rollBackMain(snapshot), func(api.RollbackProgress) {
			if isolated.IsZero() {
				time.Sleep(25 * time.Second) // a call that is merely slow must not be interrupted
				w.isolate(victim, memnet.Drop)
				isolated = time.Now()
				rescue = time.AfterFunc(29*time.Second, w.repairLinks)
			}
		})
		results := map[string]error{"rollback in progress": err}
		if took := time.Since(isolated); rescue == nil || !rescue.Stop() || took < 10*time.Second {
			w.fail("the rollback ended %v after the isolation, with %v", took, err)
		}

		ctx, cancel := context.WithTimeout(w.ctx(), 29*time.Second)
		defer cancel()
		var mu sync.Mutex
		var wg sync.WaitGroup
		for name, call := range map[string]func() error{
			"snapshot": func() error { return errOf(b.CreateSnapshot(ctx, api.SnapshotRequest{Volume: "main", Name: "late"})) },
			"seal":     func() error { return errOf(b.Seal(ctx, "/main/two")) },
			"quota":    func() error { return errOf(b.SetQuota(ctx, api.QuotaRequest{Path: "/main"})) },
			"preview":  func() error { return errOf(b.PreviewRollback(ctx, rollBackMain(snapshot))) },
			"warm":     func() error { return errOf(b.Warm(ctx, api.WarmRequest{Path: "/main"}, func(api.WarmResult) {})) },
			"scrub":    func() error { return errOf(b.Scrub(ctx, api.ScrubRequest{}, func(api.ScrubEvent) {})) },
		} {
			wg.Go(func() {
				err := call()
				mu.Lock()
				defer mu.Unlock()
				results[name] = err
			})
		}
		wg.Wait()
		for name, err := range results {
			if !errors.Is(err, cluster.EAGAIN) || !strings.Contains(err.Error(), "cannot reach the leader") {
				w.fail("%s: got %v, want an error that says that the node is cut off", name, err)
			}
		}

		w.repairLinks()
		w.awaitWell()
		_, err = b.RollBack(w.ctx(), rollBackMain(snapshot), func(api.RollbackProgress) {})
		w.must(err)
		w.checkTree("/main", w.snapshots[snapshot])
		w.unmount()
	})
}

// errOf returns the error of a call.
func errOf[T any](_ T, err error) error { return err }
