package nfs4

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/lockwait"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// A lockRing is one file as several clients have opened it, through two nodes. Client i has a shared lock on byte i.
type lockRing []*client.File

func newLockRing(t *testing.T, n int) (ring lockRing) {
	var rigs []*rig
	for i := range 2 {
		rigs = append(rigs, newRig(t, func(c *Config) {
			c.Waiters = lockwait.NewTable(nil, func(_ context.Context, message []byte) {
				time.Sleep(time.Millisecond)
				if err := rigs[1-i].p.cfg.Waiters.Receive(message); err != nil {
					t.Error(err)
				}
			})
			if i > 0 {
				c.FS, c.Identity, c.Epoch, c.ServerOwner = rigs[0].fs, 2, 1, "other"
			}
		}))
		rigs[i].run()
	}
	for i := range n {
		f := file(t, rigs[i%2].mounted(client.Options{Callbacks: true}), "main", "f")
		if err := f.Lock(t.Context(), "o", client.Range{Type: proto.ReadLt, Offset: uint64(i), Length: 1}); err != nil {
			t.Fatal(err)
		}
		ring = append(ring, f)
	}
	return ring
}

// next is the request of client i for its neighbour's byte.
func (ring lockRing) next(i int) client.Range {
	return client.Range{Type: proto.WritewLt, Offset: uint64((i + 1) % len(ring)), Length: 1}
}

// TestDeadlock lets each client of a ring wait for its neighbour, one after the other or all at once. Exactly one client
// must get NFS4ERR_DEADLOCK, before any client polls, and the others must then get their locks.
func TestDeadlock(t *testing.T) {
	for _, n := range []int{2, 3, 5} {
		for _, pause := range []time.Duration{0, 100 * time.Millisecond} {
			bubble.Run(t, fmt.Sprint(n, "/", pause), func(t *testing.T) {
				ring := newLockRing(t, n)
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				results := make(chan error, n)
				for i, f := range ring {
					go func() {
						err := f.LockWait(ctx, "o", ring.next(i))
						results <- errors.Join(err, f.Unlock(ctx, "o", whole))
					}()
					time.Sleep(pause)
				}
				refused := 0
				for range n {
					if err := <-results; errors.Is(err, proto.ErrDeadlock) {
						refused++
					} else if err != nil {
						t.Error(err)
					}
				}
				if refused != 1 {
					t.Errorf("%d clients were refused, want 1", refused)
				}
			})
		}
	}
}

// TestNoFalseDeadlock lets the last client of a ring of three ask for its lock while the first client waits.
// It must only be denied if the middle client is not in a blocking call.
func TestNoFalseDeadlock(t *testing.T) {
	for _, name := range []string{"idle", "given up"} {
		bubble.Run(t, name, func(t *testing.T) {
			ring := newLockRing(t, 3)
			denied := func(i int) {
				t.Helper()
				if err := ring[i].Lock(t.Context(), "o", ring.next(i)); !errors.Is(err, proto.ErrDenied) {
					t.Fatalf("client %d: got %v, want a denial", i, err)
				}
			}
			block := func(i int) {
				go func() { _ = ring[i].LockWait(t.Context(), "o", ring.next(i)) }() // ends with the test
				time.Sleep(100 * time.Millisecond)
				synctest.Wait()
			}
			block(0)
			if name == "given up" {
				denied(1)
			}
			denied(2)
			denied(2)
		})
	}
}
