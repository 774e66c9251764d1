package blob

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
)

// A hungStore holds each put until it receives from resume, even if the put is cancelled.
type hungStore struct {
	Store
	resume chan struct{}
	held   atomic.Int32
}

func (s *hungStore) Put(context.Context, cluster.BlobKey, segment.Meta, checksum.Sums, ...[]byte) error {
	s.held.Add(1)
	defer s.held.Add(-1)
	<-s.resume
	return cluster.EDISK
}

// TestHungDiskLeavesRoomOnConnections floods a hung disk with small or large puts. Another disk of the node must
// take a put, before and after the flood is cancelled. A second flood must get the whole share again.
func TestHungDiskLeavesRoomOnConnections(t *testing.T) {
	for name, c := range map[string]struct{ size, share int }{
		"calls": {size: 100, share: 192},
		"bytes": {size: 1 << 20, share: 15}, // the checksums count too
	} {
		bubble.Run(t, name, func(t *testing.T) {
			network := new(memnet.Network)
			oneConnection := func(c *peer.Config) { c.Network, c.BulkConns = network, 1 }
			srv, ep := node(t, oneConnection)
			_, mine := node(t, oneConnection)
			store, _ := srv.Local(1)
			hung := &hungStore{Store: store, resume: make(chan struct{})}
			defer close(hung.resume)
			srv.Add(1, hung)
			client, data := NewClient(OverPeer(mine), NewServer(nil)), make([]byte, c.size)
			sums := checksum.Sums(nil).Append(data)
			putTo := func(id cluster.StoreID, timeout time.Duration) error {
				ctx, cancel := context.WithTimeout(bg, timeout)
				defer cancel()
				_, err := client.Put(ctx, ep.Addr().String(), id, key(1), PutOptions{}, sums, [][]byte{data})
				return err
			}
			for range 2 {
				var flood sync.WaitGroup
				for range 300 {
					flood.Go(func() { _ = putTo(1, 3*time.Second) }) // it times out
				}
				time.Sleep(time.Second)
				if err := putTo(2, time.Second); err != nil {
					t.Errorf("during the flood: %v", err)
				}
				flood.Wait()
				if err := putTo(2, time.Second); err != nil {
					t.Errorf("after the flood: %v", err)
				}
				if n := int(hung.held.Load()); n != c.share {
					t.Fatalf("the hung disk holds %d calls, want %d", n, c.share)
				}
				for range c.share {
					hung.resume <- struct{}{}
				}
				synctest.Wait()
			}
		})
	}
}
