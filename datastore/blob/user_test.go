package blob

import (
	"context"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/ioqueue"
)

// A userRecorder is a store that reports whom each read is for.
type userRecorder struct {
	Store
	users chan ioqueue.User
}

func (s userRecorder) Read(ctx context.Context, key cluster.BlobKey, off, n uint32) (segment.Blocks, error) {
	s.users <- ioqueue.UserOf(ctx)
	return s.Store.Read(ctx, key, off, n)
}

// TestUserReachesRemoteStore reads from another node for several users. The store must learn each of them.
func TestUserReachesRemoteStore(t *testing.T) {
	srv, ep := node(t)
	_, mine := node(t)
	store, _ := srv.Local(1)
	recorder := userRecorder{store, make(chan ioqueue.User, 1)}
	srv.Add(1, recorder)
	c, addr := NewClient(OverPeer(mine), nil), ep.Addr().String()
	if err := put(c, addr, 1, key(1), []byte("data")); err != nil {
		t.Fatal(err)
	}
	for _, want := range []ioqueue.User{ioqueue.Client(0), ioqueue.Client(1000), ioqueue.Background} {
		if err := c.GetInto(ioqueue.WithUser(bg, want), addr, 1, key(1), 0, make([]byte, 4)); err != nil {
			t.Fatal(err)
		}
		if got := <-recorder.users; got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
