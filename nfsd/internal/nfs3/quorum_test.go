package nfs3

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/internal/replay"
	"github.com/hawserfs/hawser/nfsd/internal/shared"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/lonenode"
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
		r.want(errJukebox, r.write(f, 0, fileSync, "refused"))
		r.want(errJukebox, r.write(f, 0, unstable, "refused"))
		r.want(errJukebox, r.read(f))
		equal(t, "time of the refusals", time.Since(began), ioqueue.MaxWait)
		r.ok(procGetattr, f)
		synctest.Wait()
		r.want(statusOK, r.write(f, 0, fileSync, "new"))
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
			r.want(statusOK, r.write(f, 0, fileSync, "data"))
		})
	}
}

// mountOther adds the volume "other".
func (r *rig) mountOther() *group {
	g := r.newGroup(cluster.Class{Copies: 1})
	r.fs.Mount(vfs.Mount{
		ID: 2, Name: "other", Group: g, Lease: lonenode.NoLease(g), View: volume.View{Reader: g.Reader()}, Machine: g,
	})
	return g
}

// start starts the front-end, and lets a moment pass.
func (r *rig) start() {
	r.must(r.v4.Start(r.Context()))
	time.Sleep(time.Millisecond)
}

// A loopbackPipe has an address that the exports can match.
type loopbackPipe struct{ net.Conn }

func (loopbackPipe) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 700} }

func dialPipe(srv *oncrpc.Server) func(context.Context, string) (net.Conn, error) {
	return func(context.Context, string) (net.Conn, error) {
		near, far := net.Pipe()
		_, err := srv.Attach(loopbackPipe{far})
		return near, err
	}
}

// mountV4 returns a client of the rig's NFSv4 program. The tests of that package have no Raft group.
func (r *rig) mountV4(slots int) *client.Client { return r.mountWith(client.Options{Slots: slots}) }

func (r *rig) mountWith(o client.Options) *client.Client {
	r.start()
	srv := oncrpc.NewServer(oncrpc.Config{Programs: []oncrpc.Program{{Number: proto.Program, MinVersion: 4, MaxVersion: 4, Handler: r.v4}}})
	r.Cleanup(func() { srv.Close() })
	o.MaxIO, o.NoRetry, o.Dial = 4096, true, dialPipe(srv)
	c, err := client.Dial(r.Context(), "pipe", o)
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
		r.mountOther()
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

// budget is the number of slots or calls in the following tests. It has places for all but one.
const budget = 16

// A sessionRig has an NFSv4.1 client with the root directories of two volumes.
type sessionRig struct {
	*rig
	c           *client.Client
	main, other client.FH
}

func newSessionRig(t *testing.T, slots int) *sessionRig {
	r := &sessionRig{rig: newRig(t)}
	r.mountOther()
	r.c = r.mountV4(slots)
	var err error
	r.main, err = r.c.Walk(t.Context(), "main")
	r.must(err)
	r.other, err = r.c.Walk(t.Context(), "other")
	r.must(err)
	return r
}

// TestChangesLeaveSlots fills a session with changes of a volume without a quorum. In a long outage, only the
// change without a place must be refused, and another volume be served. An election must make no change fail.
func TestChangesLeaveSlots(t *testing.T) {
	for name, k := range map[string]struct {
		outage, stall time.Duration
		refused       int32
	}{
		"outage":   {outage: longOutage, stall: shared.PlaceWait + ioqueue.MaxWait, refused: 1},
		"election": {outage: 5 * time.Second, stall: 5 * time.Second},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			r, ctx := newSessionRig(t, budget), t.Context()
			began := time.Now()
			r.group.loseQuorum(k.outage)
			var calls sync.WaitGroup
			var refused atomic.Int32
			for i := range budget {
				calls.Go(func() {
					_, err := r.c.Mkdir(ctx, r.main, fmt.Sprint(i), 0o777)
					if errors.Is(err, proto.ErrDelay) {
						refused.Add(1)
					} else if err != nil {
						t.Error(err)
					}
				})
			}
			synctest.Wait()
			for i := range 3 {
				_, err := r.c.Mkdir(ctx, r.other, fmt.Sprint(i), 0o777)
				r.must(err)
			}
			equal(t, "wait of the other volume", time.Since(began), k.stall)
			calls.Wait()
			equal(t, "refused changes", refused.Load(), k.refused)
			made, err := r.c.ReadAllDir(ctx, r.main)
			r.must(err)
			equal(t, "executed changes", len(made), budget-int(k.refused))
		})
	}
}

// A wire is a connection to the rig's NFSv3 program.
type wire struct {
	*rig
	conn *oncrpc.Conn
}

// connect serves the rig's current NFSv3 program with the limits of cfg.
func (r *rig) connect(cfg oncrpc.Config) wire {
	cfg.Programs = []oncrpc.Program{{Number: proto.Program, MinVersion: Version, MaxVersion: Version, Handler: r.p}, r.p.ACLProgram()}
	server, caller := oncrpc.NewServer(cfg), oncrpc.NewServer(oncrpc.Config{WriteTimeout: time.Hour})
	r.Cleanup(func() {
		server.Close()
		caller.Close()
	})
	near, far := net.Pipe()
	_, err := server.Attach(loopbackPipe{far})
	r.must(err)
	conn, err := caller.Attach(near)
	r.must(err)
	return wire{rig: r, conn: conn}
}

// post sends a call, and returns when the server has done all that it can.
func (w wire) post(m message) *oncrpc.Pending {
	program, proc := uint32(proto.Program), m.proc
	if proc > procCommit {
		program, proc = w.p.ACLProgram().Number, proc-procCommit
	}
	p, err := w.conn.Start(&oncrpc.Request{
		Program: program, Version: Version, Procedure: proc, XID: m.xid,
		Cred: oncrpc.Cred{Flavor: oncrpc.AuthSysF, Sys: new(oncrpc.AuthSys)}, Encode: func(e *xdr.Encoder) { e.Raw(m.args) },
	})
	w.must(err)
	synctest.Wait()
	return p
}

func (w wire) await(p *oncrpc.Pending) status {
	reply, err := p.Wait(w.Context())
	w.must(err)
	defer reply.Release()
	return status(reply.Results.Uint32())
}

// paddedMkdir returns a MKDIR in the first volume, followed by some bytes that only take request memory.
func (r *rig) paddedMkdir(name string, padding int) message {
	m := r.message(procMkdir, r.root, name, withMode(0o777))
	m.args = append(m.args, make([]byte, padding)...)
	return m
}

// TestChangesLeaveRoomInConnection sends more changes for a volume without a quorum than a connection, or its
// client's request memory, admits. Another volume must be served, and exactly the unrefused changes be made.
func TestChangesLeaveRoomInConnection(t *testing.T) {
	for name, k := range map[string]struct {
		cfg     oncrpc.Config
		padding int
	}{
		"calls":  {cfg: oncrpc.Config{MaxInFlight: budget}},
		"memory": {cfg: oncrpc.Config{RequestMemory: 2 << 20, MaxRecord: 64 << 10}, padding: 32 << 10},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			r := newRig(t)
			r.mountOther()
			r.start()
			r.ok(procGetattr, r.root)
			other := r.lookup(r.fs.AppendHandle(nil, vfs.Root), "other")
			w, began := r.connect(k.cfg), time.Now()
			r.group.loseQuorum(longOutage)
			calls := make([]*oncrpc.Pending, 2*budget)
			for i := range calls {
				calls[i] = w.post(r.paddedMkdir(fmt.Sprint(i), k.padding))
			}
			equal(t, "status in the other volume", w.await(w.post(r.message(procGetattr, other))), statusOK)
			equal(t, "wait of the other volume", time.Since(began), shared.PlaceWait+ioqueue.MaxWait)
			for i, call := range calls {
				found := w.await(call)
				if found == errJukebox {
					found = errNoent
				}
				r.want(found, r.message(procLookup, r.root, fmt.Sprint(i)))
			}
		})
	}
}

// TestExecutedChangeIsNotRefused repeats a MKDIR after a failover, when its volume has lost the quorum and has
// all places. It must wait for its stored result. A new MKDIR may be refused only by a replica that has caught up since.
func TestExecutedChangeIsNotRefused(t *testing.T) {
	for _, caughtUp := range []bool{false, true} {
		bubble.Run(t, fmt.Sprint(caughtUp), func(t *testing.T) {
			r := newRig(t)
			w, executed := r.connect(oncrpc.Config{}), r.paddedMkdir("executed", 0)
			equal(t, "first status", w.await(w.post(executed)), statusOK)
			r.failOver()
			r.ok(procGetattr, r.root)
			r.start()
			wantNew := statusOK
			if caughtUp {
				r.ok(procGetattr, r.root)
				wantNew = errJukebox
			}
			w = r.connect(oncrpc.Config{MaxInFlight: 2 * budget})
			r.group.loseQuorum(longOutage)
			for range 2 * (budget - 1) {
				w.post(r.message(procGetattr, r.root))
			}
			repeated := w.post(executed)
			equal(t, "status of a new change", w.await(w.post(r.paddedMkdir("new", 0))), wantNew)
			equal(t, "status of the repetition", w.await(repeated), statusOK)
			synctest.Wait()
		})
	}
}

// TestRetransmissionsLeaveRoom repeats one waiting change more often than its connection admits calls.
// The connection must stay usable, and the change be answered when the quorum returns.
func TestRetransmissionsLeaveRoom(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		w, m, began := r.connect(oncrpc.Config{MaxInFlight: budget}), r.paddedMkdir("d", 0), time.Now()
		r.group.loseQuorum(longOutage)
		timedOut, cancel := context.WithCancel(t.Context())
		cancel()
		for range budget {
			if _, err := w.post(m).Wait(timedOut); err == nil {
				t.Fatal("the change was answered without a quorum")
			}
		}
		last := w.post(m)
		w.await(w.post(r.message(procNull)))
		equal(t, "wait of another call", time.Since(began), 0)
		equal(t, "status of the change", w.await(last), statusOK)
	})
}

// TestACLCallsLeaveRoom fills a connection with GETACLs for a volume without a quorum. The connection must stay
// usable. The call without a place must get no error, and its retransmission must succeed after the outage.
func TestACLCallsLeaveRoom(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRig(t)
		w, began := r.connect(oncrpc.Config{MaxInFlight: budget}), time.Now()
		r.group.loseQuorum(longOutage)
		for range budget - 1 {
			w.post(r.message(procGetACL, r.root, aclAllBits))
		}
		last := r.message(procGetACL, r.root, aclAllBits)
		placeless := w.post(last)
		w.await(w.post(r.message(procNull)))
		equal(t, "wait of another call", time.Since(began), shared.PlaceWait+ioqueue.MaxWait)
		ctx, cancel := context.WithTimeout(t.Context(), longOutage)
		defer cancel()
		if _, err := placeless.Wait(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("the call without a place has ended with the error %v, want no reply", err)
		}
		equal(t, "status of the retransmission", w.await(w.post(last)), statusOK)
	})
}

// TestExpiryPassesLostVolume expires a client while the first volume has no quorum. The periodic work must
// return, and the client's open in the second volume must be released.
func TestExpiryPassesLostVolume(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r, ctx := newSessionRig(t, 1), t.Context()
		for _, dir := range []client.FH{r.main, r.other} {
			_, err := r.c.CreateFile(ctx, dir, "f", 0o666)
			r.must(err)
		}
		id := r.c.ID()
		_ = r.c.Abort()
		wantOpens := func(want int) {
			t.Helper()
			n, err := r.fs.CountHoldings(vfs.NewRequest(ctx, vfs.Cred{}), id, id)
			r.must(err)
			equal(t, "recorded opens", n, want)
		}
		wantOpens(2)
		r.group.loseQuorum(longOutage)
		const muchLater = cluster.Time(1000 * time.Hour)
		for range 2 {
			r.v4.Tick(ctx, muchLater)
			wantOpens(1)
		}
		time.Sleep(longOutage)
		r.v4.Tick(ctx, muchLater)
		wantOpens(0)
	})
}

// TestWriteIsNotRefusedAfterFailover sends unstable WRITEs after a failover, when their volume has lost the quorum and has
// all places. The replica has not caught up, so it cannot know which of them were executed. They must go unanswered, also when
// the failover is long past, and a repetition must not undo a later write.
func TestWriteIsNotRefusedAfterFailover(t *testing.T) {
	for _, since := range []time.Duration{0, time.Hour} {
		bubble.Run(t, since.String(), func(t *testing.T) {
			r := newRig(t)
			f := r.create("f", 0o666)
			w, executed := r.connect(oncrpc.Config{}), r.write(f, 0, unstable, "old")
			equal(t, "first status", w.await(w.post(executed)), statusOK)
			r.want(statusOK, r.write(f, 0, fileSync, "new"))
			r.failOver()
			r.ok(procGetattr, r.root)
			r.start()
			r.group.loseQuorum(since + longOutage)
			time.Sleep(since)
			r.group.clock.Add(int64(since))
			w = r.connect(oncrpc.Config{MaxInFlight: 3 * budget})
			for range 3 * (budget - 1) {
				w.post(r.message(procGetattr, r.root))
			}
			unknown := r.write(f, 3, unstable, "er")
			for _, call := range []*oncrpc.Pending{w.post(executed), w.post(unknown)} {
				if _, err := call.Wait(r.Context()); err == nil {
					t.Fatal("a WRITE without a place was answered")
				}
			}
			synctest.Wait()
			w = r.connect(oncrpc.Config{})
			equal(t, "status of a WRITE without a result", w.await(w.post(unknown)), statusOK)
			equal(t, "status of the repetition", w.await(w.post(executed)), statusOK)
			synctest.Wait()
			equal(t, "content", string(r.want(statusOK, r.read(f)).opaque), "newer")
		})
	}
}

// TestPossibleReplaysLeaveMemory sends more WRITEs than the request memory holds, long after a failover into a volume without
// a quorum. Another volume must be served during the outage. No WRITE may be refused, and their repetitions must not undo a later write.
func TestPossibleReplaysLeaveMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		cfg := oncrpc.Config{RequestMemory: 2 << 20, MaxRecord: 64 << 10}
		r := newRig(t)
		f := r.create("f", 0o666)
		writes := make([]message, 2*budget)
		for i := range writes {
			writes[i] = r.write(f, uint64(i), unstable, "o")
			writes[i].args = append(writes[i].args, make([]byte, 32<<10)...)
		}
		w := r.connect(cfg)
		equal(t, "first status", w.await(w.post(writes[len(writes)-1])), statusOK)
		r.want(statusOK, r.write(f, uint64(len(writes)-1), fileSync, "n"))
		r.failOver()
		r.mountOther()
		other := r.lookup(r.fs.AppendHandle(nil, vfs.Root), "other")
		r.start()
		const outage = 2*longOutage + shared.PlaceWait/3
		r.group.loseQuorum(time.Hour + outage)
		time.Sleep(time.Hour)
		r.group.clock.Add(int64(time.Hour))

		w, began := r.connect(cfg), time.Now()
		var calls []*oncrpc.Pending
		for _, m := range writes {
			calls = append(calls, w.post(m))
		}
		equal(t, "status in the other volume", w.await(w.post(r.message(procGetattr, other))), statusOK)
		equal(t, "wait of the other volume", time.Since(began), shared.PlaceWait+ioqueue.MaxWait)
		for i, call := range calls {
			reply, err := call.Wait(r.Context())
			if err == nil {
				equal(t, "status of a WRITE", status(reply.Results.Uint32()), statusOK)
				reply.Release()
				continue
			}
			// If it lasted longer, the client's new changes could replace the stored results.
			equal(t, "time at which the connection ends", time.Since(began), outage)
			_, expected := r.p.id.Sessions.Assign(replay.Key{}, r.p.id.Now())
			equal(t, "repetitions are expected", expected, true)
			synctest.Wait() // the WRITEs with places end
			again := r.connect(cfg)
			equal(t, "status of a repetition", again.await(again.post(writes[i])), statusOK)
		}
		equal(t, "content", string(r.want(statusOK, r.read(f)).opaque), strings.Repeat("o", len(writes)-1)+"n")
	})
}

// TestPossibleReplaysLeaveMemory40 checks that the NFSv4.0 WRITE without a place frees its request memory after such a
// failover, and succeeds when the quorum returns.
func TestPossibleReplaysLeaveMemory40(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r, ctx := newRig(t), t.Context()
		r.create("f", 0o666)
		r.failOver()
		r.start()
		srv := oncrpc.NewServer(oncrpc.Config{
			MaxInFlight: budget, Programs: []oncrpc.Program{{Number: proto.Program, MinVersion: 4, MaxVersion: 4, Handler: r.v4}},
		})
		defer srv.Close()
		c, err := client.Dial(ctx, "pipe", client.Options{V40: true, Slots: budget, Dial: dialPipe(srv)})
		r.must(err)
		defer c.Abort()
		fh, err := c.Walk(ctx, "main/f")
		r.must(err)
		time.Sleep(time.Millisecond)
		r.p.id.NoteStart() // the replica has not caught up since
		r.group.loseQuorum(2 * longOutage)
		var calls sync.WaitGroup
		for i := range uint64(budget) {
			calls.Go(func() {
				results, err := c.Do(ctx, client.NewCompound().PutFH(fh).Write(client.Stateid{}, i, []byte("x"), proto.Unstable))
				if err != nil {
					t.Error(err)
					return
				}
				results.Release()
			})
		}
		synctest.Wait()
		all := srv.RequestQueue().Bytes
		synctest.Sleep(longOutage)
		equal(t, "request memory", srv.RequestQueue().Bytes, all/budget*(budget-1))
		calls.Wait()
	})
}
