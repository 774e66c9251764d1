package faulttest

import (
	"fmt"
	"math"
	"net/netip"
	"strconv"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// The volume moves to awayPool, and thirdPool keeps the quorum of group 0 during a recovery. New volumes
// are not placed in a pool with a single node.
const awayPool, thirdPool = "away", "third"

// TestFeaturesWithMoves moves the volume between pools, and recovers its pool, while the jobs of random features run.
func TestFeaturesWithMoves(t *testing.T) {
	moves := feature{name: "moves", actions: []action{moveAndReturn, moveAndReturn, recoverOwnPool}}
	moves.setUp = func(w *world) { w.addPools(awayPool, thirdPool) }
	seeds(t, 3, func(seed uint64) {
		scenario(t, strconv.FormatUint(seed, 10), seed, func(c *testCluster) {
			chosen := append(shuffled(c.rng, features)[:len(features)/2], moves)
			for i := range chosen {
				chosen[i].nodes = 0 // a recovery needs a pool of three, and the other pools have disks too
			}
			playFeatures(c, chosen, 2)
		})
	})
}

// addPools adds a node to each of some pools.
func (w *world) addPools(pools ...string) {
	for _, pool := range pools {
		m := w.newMachine()
		m.conf.Node.Pool = pool
		m.start()
		w.must(m.joinThrough(w.machines[0]))
		w.machines = append(w.machines, m)
	}
	w.awaitWell()
}

// whileLocked starts a move while an NFSv4.0 client holds a lock, and checks that the move waits for it.
// It must then wait for the client to close the file, which is removed.
func (w *world) whileLocked(move func()) {
	const name, owner = "lock", "model"
	whole := client.Range{Type: proto.WriteLt, Length: math.MaxUint64}
	nfs := w.dialWith(client.Options{V40: true})
	f, err := nfs.CreateFile(w.ctx(), w.parent(nfs, name), name, 0o644)
	w.must(err)
	w.must(f.Lock(w.ctx(), owner, whole))
	w.must(w.remove(name)) // the model has no such file
	move()
	w.awaitObstacle("a lock", "hold locks")
	w.must(f.Unlock(w.ctx(), owner, whole))
	w.awaitObstacle("a removed file open", "could not open again")
	w.must(f.Close(w.ctx()))
	_ = nfs.Abort() // never fails
}

// dialWith returns a new client of some node.
func (w *world) dialWith(options client.Options) (nfs *client.Client) {
	options.Slots, options.Dial = 2, w.clients.Dial
	server := netip.AddrPortFrom(w.someServer().addr, nfsPort).String()
	w.retry("mount", func() (err error) {
		nfs, err = client.Dial(w.ctx(), server, options)
		return err
	})
	return nfs
}

// whileDelegated starts a move while a client holds a read delegation, and checks that the move waits
// for it. The volume records a write delegation as a lock.
func (w *world) whileDelegated(move func()) {
	const name = "delegated"
	nfs := w.dialWith(client.Options{Callbacks: true, Linux: "6.1"})
	dir := w.handle(nfs, inMain("two")) // the relaxed area
	f, _, err := nfs.Open(w.ctx(), dir, name, &client.OpenHow{Access: proto.ShareAccessWrite | proto.ShareAccessWantNoDeleg, Create: true})
	w.must(err)
	w.must(f.Close(w.ctx()))
	// A node may refuse a delegation for a while, for example if it is notified of the file's creation during the offer.
	w.await(func() string {
		f, _, err = nfs.Open(w.ctx(), dir, name, &client.OpenHow{Access: proto.ShareAccessRead | proto.ShareAccessWantReadDeleg})
		w.must(err)
		w.must(f.Close(w.ctx()))
		if f.Delegation().Type != proto.OpenDelegateRead {
			return fmt.Sprintf("the client has got no delegation: %+v", f.Delegation())
		}
		return ""
	})
	_, err = nfs.Remove(w.ctx(), dir, name) // the model has no such file
	w.must(err)
	move()
	w.awaitObstacle("a delegation", "have yet to return")
	w.must(nfs.Delegreturn(w.ctx(), f.FH(), f.Delegation().Stateid))
	_ = nfs.Abort() // never fails
}

// awaitObstacle waits until the status of the move gives the reason, which is what a client holds.
func (w *world) awaitObstacle(held, reason string) {
	w.await(func() string {
		status, err := w.admin().MoveStatus(w.ctx(), "main")
		if err == nil && status.Pool != registry.PoolTitle(w.pool) {
			w.fail("the volume has moved although a client holds %s: %+v", held, status)
		}
		if !strings.Contains(status.Waiting, reason) {
			return fmt.Sprintf("the move does not wait for %s: %+v (error: %v)", held, status, err)
		}
		return ""
	})
}

// moveAndReturn moves the volume away and back, because the model's client follows no referrals.
func moveAndReturn(w *world) bool {
	for _, pool := range []string{awayPool, registry.DefaultPool} {
		w.note("move the volume to pool %s", pool)
		move := func() { administer(w, w.admin().MoveVolume, api.MoveRequest{Volume: "main", Pool: pool}) }
		switch {
		case pool != awayPool:
			move()
		case w.rng.IntN(2) == 0:
			w.whileLocked(move)
		default:
			w.whileDelegated(move)
		}
		w.awaitMove(pool)
	}
	w.awaitWell()
	return true
}

// awaitMove waits until the volume has moved to a pool.
func (w *world) awaitMove(pool string) {
	w.await(func() string {
		if move, err := w.admin().MoveStatus(w.ctx(), "main"); err != nil || move.To != "" || move.Pool != pool {
			return fmt.Sprintf("the move is %+v: %v", move, err)
		}
		return ""
	})
}
