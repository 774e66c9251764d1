package blob

import (
	"context"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/ioqueue"
)

// A userRecorder is a store that reports whom each read and put is for.
type userRecorder struct {
	Store
	users chan ioqueue.User
}

func (s userRecorder) Read(ctx context.Context, key cluster.BlobKey, off, n uint32) (segment.Blocks, error) {
	s.users <- ioqueue.UserOf(ctx)
	return s.Store.Read(ctx, key, off, n)
}

func (s userRecorder) Put(ctx context.Context, key cluster.BlobKey, meta segment.Meta, sums checksum.Sums, data ...[]byte) error {
	s.users <- ioqueue.UserOf(ctx)
	return s.Store.Put(ctx, key, meta, sums, data...)
}

// TestUserReachesRemoteStore writes to and reads from another node for several users. The store must learn each of them.
func TestUserReachesRemoteStore(t *testing.T) {
	srv, ep := node(t)
	_, mine := node(t)
	store, _ := srv.Local(1)
	recorder := userRecorder{store, make(chan ioqueue.User, 1)}
	srv.Add(1, recorder)
	c, addr := NewClient(OverPeer(mine), NewServer(nil)), ep.Addr().String()
	data := []byte("data")
	for _, want := range []ioqueue.User{ioqueue.Client(0), ioqueue.Client(1000), ioqueue.Background} {
		ctx := ioqueue.WithUser(bg, want)
		if _, err := c.Put(ctx, addr, 1, key(1), PutOptions{}, checksum.Sums(nil).Append(data), [][]byte{data}); err != nil {
			t.Fatal(err)
		}
		if got := <-recorder.users; got != want {
			t.Errorf("put: got %+v, want %+v", got, want)
		}
		if err := c.GetInto(ctx, addr, 1, key(1), 0, make([]byte, 4)); err != nil {
			t.Fatal(err)
		}
		if got := <-recorder.users; got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
