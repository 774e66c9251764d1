package member

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/tools/loopback"
)

// startTwoPools starts the pools a and b with one node each.
func startTwoPools(t *testing.T, options ...func(*Config)) (a, b *testNode) {
	a = startNode(t, "n1", t.TempDir(), loopback.Any(), append(options, inPool("a"))...)
	b = startNode(t, "n2", t.TempDir(), loopback.Any(), append(options, inPool("b"))...)
	form(t, oneCopy, a, b)
	attach(t, a)
	attach(t, b)
	return a, b
}

// TestStoredMigrantsAreReleased gives a volume what a move of release 0.8 leaves: a listed migrant with a lock, one without
// state, and one whose release was interrupted. All must go, and the lock of another client must stay.
func TestStoredMigrantsAreReleased(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, _ := startTwoPools(t)
		v, ctx, client := a.open(t, 1), within(t, time.Hour), clientOf(t, a)
		kept := lockFor(t, ctx, v, "n1", "kept", client)
		listed := lockFor(t, ctx, v, "n1", "listed", client+1)
		delisted := lockFor(t, ctx, v, "n1", "delisted", client+2)
		for _, command := range []fsm.Body{
			&volume.ListMigrants{Add: []volume.Migrant{{ID: volume.MigrantID(1), Former: client + 1}, {ID: volume.MigrantID(3), Former: client}}},
			&volume.TransferClients{Transfers: []volume.Transfer{{From: client + 1, To: volume.MigrantID(1)}, {From: client + 2, To: volume.MigrantID(2)}}},
		} {
			_, err := propose(ctx, v.Group, command)
			succeed(t, err)
		}
		eventually(t, "the migrants are released", func() bool {
			return !locked(v, listed) && !locked(v, delisted) && len(v.View().Migrants()) == 0
		})
		if !locked(v, kept) {
			t.Error("the lock of a client that is no migrant is gone")
		}
	})
}

// TestMoveEndsWithStoredMigrants stops all nodes while a move fences, after a lock has passed to a migrant as in release 0.8.
// After the restart, the move must end, and must release that lock.
func TestMoveEndsWithStoredMigrants(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startTwoPools(t)
		v, ctx, client := a.open(t, 1), within(t, time.Hour), clientOf(t, a)
		ino := lockFor(t, ctx, v, "n1", "f", client)
		fencing := make(chan struct{}, 1)
		cancel := a.OnMove(func(ctx context.Context, _ cluster.VolumeID) (ClientState, error) {
			if v.Record().Move.Phase == registry.MoveFencing {
				fencing <- struct{}{}
				<-ctx.Done()
			}
			return ClientState{}, nil
		})
		succeed(t, a.MoveVolume(ctx, 1, "b", true))
		<-fencing
		cancel()
		migrant := volume.MigrantID(1)
		for _, command := range []fsm.Body{
			&volume.ListMigrants{Add: []volume.Migrant{{ID: migrant, Former: client}}},
			&volume.TransferClients{Transfers: []volume.Transfer{{From: client, To: migrant}}},
		} {
			_, err := propose(ctx, v.Group, command)
			succeed(t, err)
		}
		if !v.View().HasClient(migrant) || v.Record().Move.Phase != registry.MoveFencing {
			t.Fatalf("the migrant has no lock, or the move is %+v", v.Record().Move)
		}
		a.stop(t)
		b.stop(t)

		a = startNode(t, "n1", a.dir, a.addr, inPool("a"))
		b = startNode(t, "n2", b.dir, b.addr, inPool("b"))
		attach(t, a)
		attach(t, b)
		awaitReplicas(t, []*testNode{a, b}, 1, b)
		v = b.open(t, 1)
		if locked(v, ino) {
			t.Error("the new pool has the migrant's lock")
		}
		eventually(t, "the list of migrants is empty", func() bool { return len(v.View().Migrants()) == 0 })
	})
}

// TestNoSwitchDuringUpgrade refuses a move while nodes of release 0.8 may run. A move that such a node has begun must
// wait, whichever release the volume's leader runs, and must end after the upgrade.
func TestNoSwitchDuringUpgrade(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := startTwoPools(t, func(c *Config) { c.InitialLevel = cluster.Level11 })
		v, ctx := a.open(t, 1), within(t, time.Hour)
		if err := a.MoveVolume(ctx, 1, "b", true); !errors.Is(err, cluster.EVERSION) {
			t.Fatalf("the start of a move: got %v, want EVERSION", err)
		}
		_, err := a.groups.propose0(ctx, &registry.MoveVolume{ID: 1, Phase: registry.MoveCopying, To: "b"})
		succeed(t, err)
		time.Sleep(time.Minute)
		if p, err := a.MoveProgress(ctx, v); err != nil || p.Waiting != obstacleUpgrade || v.Record().Pool != "a" {
			t.Fatalf("the volume is in pool %s, and the progress is %+v: %v", v.Record().Pool, p, err)
		}
		if _, err := a.mover.prepare(ctx, v.Record(), "b"); err == nil || !strings.Contains(err.Error(), "upgrade finish") {
			t.Errorf("a front-end answers an older leader with %v", err)
		}
		_, err = a.groups.propose0(ctx, &registry.RaiseLevel{Level: cluster.Level12})
		succeed(t, err)
		awaitReplicas(t, []*testNode{a, b}, 1, b)
	})
}
