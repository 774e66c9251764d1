package nfs3

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// longOutage is longer than a READ or WRITE waits for a quorum.
const longOutage = ioqueue.MaxWait * 3 / 2

// loseQuorum begins an outage that ends after d.
func (g *group) loseQuorum(d time.Duration) {
	over := make(chan struct{})
	g.outage.Store(&over)
	time.AfterFunc(d, func() { close(over) })
}

func (g *group) awaitQuorum(ctx context.Context) error {
	over := g.outage.Load()
	if over == nil {
		return nil
	}
	select {
	case <-*over:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// TestLostQuorumReleasesRequests checks that a WRITE, which holds request memory, is refused in the end, and
// later READs and WRITEs at once. Other calls must wait, and the refused WRITEs must have no effect.
func TestLostQuorumReleasesRequests(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		f, began := r.create("f", 0o666), time.Now()
		r.group.loseQuorum(longOutage)
		r.want(errJukebox, r.write(f, 0, vfs.FileSync, "refused"))
		r.want(errJukebox, r.write(f, 0, vfs.Unstable, "refused"))
		r.want(errJukebox, r.read(f))
		equal(t, "time of the refusals", time.Since(began), ioqueue.MaxWait)
		r.ok(procGetattr, f)
		synctest.Wait()
		r.want(statusOK, r.write(f, 0, vfs.FileSync, "new"))
		equal(t, "content", string(r.want(statusOK, r.read(f)).opaque), "new")
	})
}

// TestWriteWaitsForQuorum checks that a WRITE is not refused during an election, during an outage of the
// whole cluster, or if a previous front-end may have executed it.
func TestWriteWaitsForQuorum(t *testing.T) {
	for name, begin := range map[string]func(*rig){
		"election": func(r *rig) { r.group.loseQuorum(ioqueue.MaxWait - time.Second) },
		"no serving lease": func(r *rig) {
			r.group.loseQuorum(longOutage)
			time.AfterFunc(time.Second, func() { r.noLease.Store(true) })
			time.AfterFunc(longOutage-time.Second, func() { r.noLease.Store(false) })
		},
		"takeover": func(r *rig) {
			r.failOver()
			r.group.loseQuorum(longOutage)
		},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			r := newRig(t)
			f := r.create("f", 0o666)
			begin(r)
			r.want(statusOK, r.write(f, 0, vfs.FileSync, "data"))
		})
	}
}

// A loopbackPipe has an address that the exports can match.
type loopbackPipe struct{ net.Conn }

func (loopbackPipe) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 700} }

// mountV4 returns a client of the rig's NFSv4 program. The tests of that package have no Raft group.
func (r *rig) mountV4(slots int) *client.Client {
	r.must(r.v4.Start(r.Context()))
	srv := oncrpc.NewServer(oncrpc.Config{Programs: []oncrpc.Program{{Number: proto.Program, MinVersion: 4, MaxVersion: 4, Handler: r.v4}}})
	r.Cleanup(func() { srv.Close() })
	dial := func(context.Context, string) (net.Conn, error) {
		near, far := net.Pipe()
		_, err := srv.Attach(loopbackPipe{far})
		return near, err
	}
	c, err := client.Dial(r.Context(), "pipe", client.Options{Slots: slots, MaxIO: 4096, NoRetry: true, Dial: dial})
	r.must(err)
	r.Cleanup(func() { _ = c.Abort() })
	return c
}

// TestLostQuorumReleasesSlots fills a session with READs and one proposed WRITE of a volume without a quorum.
// Another volume must be served before the quorum returns. The proposed WRITE must succeed, and a later one be refused.
func TestLostQuorumReleasesSlots(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const slots = 4
		r, ctx := newRig(t), t.Context()
		g := r.newGroup(cluster.Class{Copies: 1})
		r.fs.Mount(vfs.Mount{
			Volume: vfs.Volume{ID: 2, Name: "other"}, Group: g, View: volume.View{Reader: g.Reader()}, Listen: g.Listen, Snapshot: g.Snapshot,
		})
		c := r.mountV4(slots)
		create := func(path string) *client.File {
			dir, err := c.Walk(ctx, path)
			r.must(err)
			f, err := c.CreateFile(ctx, dir, "f", 0o666)
			r.must(err)
			return f
		}
		hung, healthy, began := create("main"), create("other"), time.Now()
		write := func(f *client.File, data string, want error) {
			if _, err := f.Write(ctx, 0, []byte(data), proto.FileSync); !errors.Is(err, want) {
				t.Errorf("the write of %q returned %v, want %v", data, err, want)
			}
		}
		r.group.loseQuorum(longOutage)
		var calls sync.WaitGroup
		calls.Go(func() { write(hung, "proposed", nil) })
		for range slots - 1 {
			calls.Go(func() {
				if _, err := hung.ReadDiscard(ctx, 0, 1); !errors.Is(err, proto.ErrDelay) {
					t.Errorf("a read returned %v", err)
				}
			})
		}
		synctest.Wait()
		write(healthy, "served", nil)
		equal(t, "wait of the other volume", time.Since(began), ioqueue.MaxWait)
		write(hung, "refused at once", proto.ErrDelay)
		calls.Wait()
		synctest.Wait()
		data, err := hung.ReadAll(ctx)
		r.must(err)
		equal(t, "content", string(data), "proposed")
	})
}
