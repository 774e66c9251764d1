package vfs_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/vfs"
)

const (
	mebibyte = 1 << 20
	// putTime is how long each put of a streamEnv takes on the fake clock.
	putTime = time.Second
)

// A slowPlacer takes putTime for each blob.
type slowPlacer struct{ *blobs }

func (p slowPlacer) Place(ctx context.Context, g cluster.GroupID, o placement.Options, alloc func() (cluster.BlobID, error), data [][]byte) (placement.Placed, []cluster.BlobID, error) {
	time.Sleep(putTime)
	return p.blobs.Place(ctx, g, o, alloc, data)
}

// A streamEnv sends writes to a file without waiting for their replies, as a client does.
type streamEnv struct {
	*env
	file    vfs.File
	commits atomic.Int32 // the commands that have carried writes
	sent    []*sentWrite
	running sync.WaitGroup
}

// A sentWrite is a write of a streamEnv, and its outcome.
type sentWrite struct {
	r    *vfs.Request
	off  uint64
	data []byte
	err  error
	took time.Duration
}

func newStreamEnv(t *testing.T, class cluster.Class) *streamEnv {
	e := &streamEnv{env: newEnv(t, class, func(c *vfs.Config) { c.Placer = slowPlacer{c.Placer.(*blobs)} })}
	e.file = e.create("f")
	e.group.faults(func(cmd []byte) fault {
		if head, _, err := fsm.ParseCommand(cmd); err == nil && head.Kind == volume.KindCommitExtents {
			e.commits.Add(1)
		}
		return none
	})
	return e
}

// originOf returns the origin of a client's request in a slot.
func originOf(client byte, slot int) vfs.Origin {
	return vfs.Origin{Session: [16]byte{client}, Slot: uint32(slot), Seq: 1, Ordered: true}
}

// request returns the next request of client 1.
func (e *streamEnv) request(ctx context.Context, cred vfs.Cred) *vfs.Request {
	r := vfs.NewRequest(ctx, cred)
	r.SetOrigin(originOf(1, len(e.sent)), false)
	return r
}

// sendAs starts a write of n bytes, and returns when it waits. Each write has bytes of its own value.
func (e *streamEnv) sendAs(r *vfs.Request, off uint64, n int) *sentWrite {
	w := &sentWrite{r: r, off: off, data: fill(byte(len(e.sent)%255+1), n)}
	e.sent = append(e.sent, w)
	e.running.Go(func() {
		began, data := time.Now(), slices.Clone(w.data)
		_, w.err = e.Write(r, e.file, off, data)
		w.took = time.Since(began)
		clear(data) // Write must not retain it
	})
	synctest.Wait()
	return w
}

func (e *streamEnv) send(off uint64, n int) *sentWrite {
	return e.sendAs(e.request(context.Background(), vfs.Cred{}), off, n)
}

// sendStream sends count adjacent writes of n bytes from offset 0.
func (e *streamEnv) sendStream(count, n int) {
	for i := range count {
		e.send(uint64(i*n), n)
	}
}

// finish waits for the replies. Another node must then read the bytes of exactly those writes that have succeeded,
// and the writes with the indexes failed must have failed.
func (e *streamEnv) finish(failed ...int) {
	e.Helper()
	e.running.Wait()
	other := open(e.T, e.group, e.blobs, func(c *vfs.Config) { c.Node = "other" })
	defer other.stop()
	for i, w := range e.sent {
		if (w.err != nil) != slices.Contains(failed, i) {
			e.Errorf("write %d has returned %v", i, w.err)
		}
		if stored := bytes.Equal(other.read(e.file, w.off, len(w.data)), w.data); stored != (w.err == nil) {
			e.Errorf("write %d has returned %v, and its bytes are stored: %v", i, w.err, stored)
		}
	}
}

// blobLens returns the lengths of the file's blobs, in file order.
func (e *streamEnv) blobLens() (lens []int) {
	e.view().Extents(e.file.Ino, 0, 1<<40, func(x *volume.Extent) bool {
		if b, ok := e.view().Blob(x.Blob); ok {
			lens = append(lens, int(b.Len))
		}
		return true
	})
	return lens
}

func TestStreamsAreJoined(t *testing.T) {
	const m = mebibyte
	for name, c := range map[string]struct {
		size    int
		order   []int // the writes, by their offsets in units of size
		blobs   []int
		commits int32
		longest time.Duration
	}{
		"a lone write":          {m, []int{0}, []int{m}, 1, putTime},
		"whole spans":           {m, []int{0, 1, 2, 3, 4, 5, 6, 7}, []int{m, 3 * m, 4 * m}, 3, putTime},
		"an unfinished span":    {m, []int{0, 1, 2}, []int{m, 2 * m}, 2, 2 * putTime},
		"out of order":          {m, []int{0, 5, 3, 4, 7, 1, 2, 6}, []int{m, 3 * m, 4 * m}, 3, putTime},
		"a data server's share": {m, []int{0, 1, 2, 3, 12, 13, 14, 15}, []int{m, 3 * m, 4 * m}, 3, putTime},
		"a missing write":       {m, []int{0, 1, 3}, []int{m, m, m}, 2, 2 * putTime},
		"random writes":         {m, []int{1, 41, 22, 63}, []int{m, m, m, m}, 4, putTime},
	} {
		for _, class := range []cluster.Class{strict, relaxed} {
			bubble.Run(t, fmt.Sprint(name, " ", class.Consistency), func(t *testing.T) {
				e := newStreamEnv(t, class)
				for _, i := range c.order {
					e.send(uint64(i*c.size), c.size)
				}
				e.finish()
				if got := e.blobLens(); !slices.Equal(got, c.blobs) {
					t.Errorf("the blobs have %v bytes, want %v", got, c.blobs)
				}
				if got := e.commits.Load(); got != c.commits {
					t.Errorf("got %d commits, want %d", got, c.commits)
				}
				longest := slices.MaxFunc(e.sent, func(a, b *sentWrite) int { return int(a.took - b.took) })
				if longest.took != c.longest {
					t.Errorf("the longest write took %v, want %v", longest.took, c.longest)
				}
			})
		}
	}
}

// TestStreamIsJoinedWithoutOrigins sends two spans of writes that have no results to store.
func TestStreamIsJoinedWithoutOrigins(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := newStreamEnv(t, strict)
		for i := range uint64(8) {
			e.sendAs(req(), i*mebibyte, mebibyte)
		}
		e.finish()
		if got := e.commits.Load(); got != 3 {
			t.Errorf("got %d commits, want 3", got)
		}
	})
}

// TestStreamIsJoinedAroundOtherWrite lets another user write to the file while a batch gathers.
func TestStreamIsJoinedAroundOtherWrite(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := newStreamEnv(t, strict)
		e.sendStream(2, mebibyte)
		e.sendAs(e.request(t.Context(), vfs.Cred{UID: 7}), 41*mebibyte, mebibyte)
		e.send(2*mebibyte, mebibyte)
		e.finish()
		if got, want := e.blobLens(), []int{mebibyte, 2 * mebibyte, mebibyte}; !slices.Equal(got, want) {
			t.Errorf("the blobs have %v bytes, want %v", got, want)
		}
	})
}

// TestJoinedWritesAheadOfReplica joins writes that the local replica does not apply. Each must count as executed,
// and its request must have the new attributes without waiting for the replica.
func TestJoinedWritesAheadOfReplica(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		lagging, g, root := newLaggingVolume(t, noLease)
		created, err := lagging.Create(req(), root, "f", vfs.CreateArgs{Type: cluster.TypeRegular})
		lagging.wantErrno(err, cluster.OK)
		lagging.wantErrno(errOf(lagging.Getattr(req(), created.File)), cluster.OK)
		applied := g.Applied()
		g.faults(func([]byte) fault {
			time.Sleep(putTime)
			return none
		})
		e := &streamEnv{env: lagging, file: created.File}
		e.sendStream(3, 100)
		e.running.Wait()
		for i, size := range []uint64{100, 300, 300} {
			e.wantErrno(e.sent[i].err, cluster.OK)
			if e.UnknownOrigin(root.Volume, originOf(1, i)) {
				t.Errorf("write %d counts as new", i)
			}
			a, err := e.Getattr(e.sent[i].r, e.file)
			e.wantErrno(err, cluster.OK)
			if a.Size != size {
				t.Errorf("the request of write %d sees %d bytes, want %d", i, a.Size, size)
			}
		}
		if g.Applied() != applied {
			t.Error("a request has waited for the replica")
		}
	})
}

// TestJoinedWritesAreTraced sends a lone write, the first write of a batch and one that follows it.
func TestJoinedWritesAreTraced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := newStreamEnv(t, strict)
		var traces [3]optrace.Trace
		for i := range traces {
			r, trace := e.request(t.Context(), vfs.Cred{}), &traces[i]
			trace.Start(trace.Client)
			trace.Enter(optrace.Other)
			r.SetTrace(trace)
			e.sendAs(r, uint64(i*mebibyte), mebibyte)
		}
		e.finish()
		for i, want := range [][optrace.NumPhases]time.Duration{
			{optrace.Stores: putTime},
			{optrace.Writes: putTime, optrace.Stores: putTime},
			{optrace.Writes: 2 * putTime},
		} {
			if got := traces[i].Spent; got != want {
				t.Errorf("write %d has spent %v, want %v", i, got, want)
			}
			if last := traces[i].Enter(optrace.Queue); last != optrace.Other {
				t.Errorf("write %d has ended in the phase %v", i, last)
			}
		}
	})
}

// TestBatchesAreBounded sends more small writes than one command can carry. None may fall back to a commit of its own.
func TestBatchesAreBounded(t *testing.T) {
	for name, c := range map[string]struct {
		size, step, count int
		commits           int32
	}{
		"by their number":             {size: 100, step: 200, count: 256, commits: 2},
		"by their inline bytes":       {size: cluster.MaxInline, step: cluster.MaxInline + 1, count: 96, commits: 3},
		"at exactly the inline bound": {size: cluster.MaxInline, step: cluster.MaxInline + 1, count: 33, commits: 2},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			e := newStreamEnv(t, strict)
			e.send(0, mebibyte)
			for i := range c.count {
				e.send(uint64(mebibyte+i*c.step), c.size)
			}
			e.finish()
			if got := e.commits.Load() - 1; got != c.commits {
				t.Errorf("the small writes took %d commits, want %d", got, c.commits)
			}
		})
	}
}

// TestWritesWithOtherTermsStayApart sends a third write that differs from the waiting second one.
func TestWritesWithOtherTermsStayApart(t *testing.T) {
	for name, c := range map[string]struct {
		cred   vfs.Cred
		change func(*vfs.Request)
		fails  bool
	}{
		"another user":   {cred: vfs.Cred{UID: 7}, change: func(*vfs.Request) {}},
		"another client": {change: func(r *vfs.Request) { r.SetOrigin(originOf(2, 0), false) }},
		"a transition":   {change: (*vfs.Request).TrackTransition},
		"an ended layout": {
			change: func(r *vfs.Request) { r.SetLayout(vfs.WriteLayout{Client: 1, Generation: 1}) },
			fails:  true,
		},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			e := newStreamEnv(t, strict)
			e.sendStream(2, mebibyte)
			r := e.request(t.Context(), c.cred)
			c.change(r)
			e.sendAs(r, 2*mebibyte, mebibyte)
			if c.fails {
				e.finish(2)
			} else {
				e.finish()
			}
			if got := e.commits.Load(); got != 3 {
				t.Errorf("got %d commits for 3 writes", got)
			}
		})
	}
}

// TestJoinedWriteClearsSetIDByItsOwnGroups joins the writes of one user who is in the file's group for only one of them.
func TestJoinedWriteClearsSetIDByItsOwnGroups(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := newStreamEnv(t, strict)
		_, err := e.Setattr(req(), e.file, vfs.SetAttr{Mask: cluster.SetMode | cluster.SetGID, Mode: 0o2666, GID: 9}, false)
		e.wantErrno(err, cluster.OK)
		for i, gid := range []uint32{9, 9, 8} {
			e.sendAs(e.request(t.Context(), vfs.Cred{UID: 7, GID: gid}), uint64(i*mebibyte), mebibyte)
		}
		e.finish()
		if a, _ := e.view().Inode(e.file.Ino); a.Mode != 0o666 {
			t.Errorf("the mode is %o, want 666", a.Mode)
		}
	})
}

// TestFenceRefusesOnlyItsWrite fences the range of one of three joined writes under a layout.
func TestFenceRefusesOnlyItsWrite(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := newStreamEnv(t, strict)
		e.wantErrno(e.PutState(req(), e.file, vfs.State{Client: 1, Access: volume.ShareWrite}), cluster.OK)
		layout, err := e.GrantLayout(req(), e.file, 1)
		e.wantErrno(err, cluster.OK)
		for i := range uint64(4) {
			r := e.request(t.Context(), vfs.Cred{})
			r.SetLayout(layout)
			e.sendAs(r, i*mebibyte, mebibyte)
		}
		e.wantErrno(e.FenceLayouts(req(), e.file, 1, 2*mebibyte, 2*mebibyte+1), cluster.OK)
		e.finish(2)
		e.wantErrno(e.sent[2].err, cluster.ECONFLICT)
	})
}

// TestQuotaRefusesOnlyWhatDoesNotFit lowers a quota while three joined writes are being stored.
func TestQuotaRefusesOnlyWhatDoesNotFit(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := newStreamEnv(t, strict)
		e.sendStream(4, mebibyte)
		e.limitVolume(7 * mebibyte / 2)
		e.running.Wait()
		refused := slices.IndexFunc(e.sent, func(w *sentWrite) bool { return errors.Is(w.err, cluster.EDQUOT) })
		if refused < 0 {
			t.Fatal("no write has got EDQUOT")
		}
		e.finish(refused)
	})
}

// TestCancelledWriteTakesNoEffect cancels one write of a batch that has not been proposed. Its client may have sent
// newer data through another node, so it must not be committed, whether it leads the batch or not.
func TestCancelledWriteTakesNoEffect(t *testing.T) {
	for cancelled := 1; cancelled <= 2; cancelled++ {
		bubble.Run(t, fmt.Sprint("write ", cancelled), func(t *testing.T) {
			e := newStreamEnv(t, strict)
			ctx, cancel := context.WithCancel(t.Context())
			for i := range 3 {
				r := e.request(t.Context(), vfs.Cred{})
				if i == cancelled {
					r = e.request(ctx, vfs.Cred{})
				}
				e.sendAs(r, uint64(i*mebibyte), mebibyte)
			}
			cancel()
			e.finish(cancelled)
			e.wantErrno(e.sent[cancelled].err, cluster.EAGAIN)
		})
	}
}

// TestJoinedWritesSurviveFaults lets the shared put or command of a batch fail once.
func TestJoinedWritesSurviveFaults(t *testing.T) {
	onJoinedCommand := func(f fault) func(*streamEnv) {
		return func(e *streamEnv) {
			var done atomic.Bool
			e.group.faults(func(cmd []byte) fault {
				head, _, _ := fsm.ParseCommand(cmd)
				if head.Kind == volume.KindCommitExtents && head.Origin.IsZero() && !done.Swap(true) {
					return f
				}
				return none
			})
		}
	}
	for name, inject := range map[string]func(*streamEnv){
		"a lost command": onJoinedCommand(before),
		"a lost result":  onJoinedCommand(after),
		"a failed put": func(e *streamEnv) {
			puts := 0
			e.blobs.fail = func() error {
				puts++
				if puts == 2 {
					return cluster.EAGAIN
				}
				return nil
			}
		},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			e := newStreamEnv(t, strict)
			inject(e)
			e.sendStream(3, mebibyte)
			e.finish()
		})
	}
}

// TestFencedBatchFails fences the front-end while writes wait. None of them may use a later session.
func TestFencedBatchFails(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := newStreamEnv(t, strict)
		e.sendStream(3, mebibyte)
		successor := open(t, e.group, e.blobs, nil)
		successor.create("g") // its session fences the earlier one of the node
		e.finish(0, 1, 2)
	})
}

// replayOverLaterWrite joins writes, overwrites them from another client, and repeats them at another node.
// It reports whether the later bytes have survived. announced says whether that node expects replays.
func replayOverLaterWrite(t *testing.T, announced bool) (survived bool) {
	e := newStreamEnv(t, strict)
	e.sendStream(4, mebibyte)
	e.finish()
	later := fill('z', 4*mebibyte)
	e.write(e.file, 0, later)

	next := &streamEnv{file: e.file, env: open(t, e.group, e.blobs, func(c *vfs.Config) { c.Node, c.Placer = "next", slowPlacer{e.blobs} })}
	for i := range 4 {
		r := req()
		r.SetOrigin(originOf(1, i), announced)
		next.sendAs(r, uint64(i*mebibyte), mebibyte)
	}
	next.running.Wait()
	for _, w := range next.sent {
		next.wantErrno(w.err, cluster.OK)
	}
	return bytes.Equal(next.read(e.file, 0, len(later)), later)
}

func TestJoinedWritesExecuteOnce(t *testing.T) {
	for _, announced := range []bool{true, false} {
		bubble.Run(t, fmt.Sprint("announced ", announced), func(t *testing.T) {
			if !replayOverLaterWrite(t, announced) {
				t.Error("a repeated write has overwritten a later one")
			}
		})
	}
	t.Run("without the rule", func(t *testing.T) {
		testtier.Mutation(t)
		mutation.Break(mutation.JoinedOnce)
		defer mutation.Restore()
		bubble.Test(t, func(t *testing.T) {
			if replayOverLaterWrite(t, true) {
				t.Error("the test does not notice that joined writes store no results")
			}
		})
	})
}

// TestTransitionsFormChain sends one write alone and two as a batch. Each commit must be reported exactly once.
func TestTransitionsFormChain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		e := newStreamEnv(t, relaxed)
		for i := range uint64(3) {
			r := e.request(t.Context(), vfs.Cred{})
			r.TrackTransition()
			e.sendAs(r, i*mebibyte, mebibyte)
		}
		e.finish()
		var sizes [][2]uint64
		for _, w := range e.sent {
			if before, after, ok := w.r.Transition(); ok {
				sizes = append(sizes, [2]uint64{before.Size, after.Size})
			}
		}
		if want := [][2]uint64{{0, mebibyte}, {mebibyte, 3 * mebibyte}}; !slices.Equal(sizes, want) {
			t.Errorf("the writes report the sizes %v, want %v", sizes, want)
		}
	})
}

// TestJoinedWritesOfAnyShape sends writes of any size and alignment in any order, with any stripe unit.
func TestJoinedWritesOfAnyShape(t *testing.T) {
	sizes := rapid.SampledFrom([]int{1, 1000, cluster.MaxInline, cluster.MaxInline + 1, 100_000, mebibyte, mebibyte + 1})
	rapid.Check(t, func(rt *rapid.T) {
		class := strict
		class.Unit = cluster.StripeUnit(rapid.IntRange(0, cluster.StripeUnits-1).Draw(rt, "unit"))
		var ranges []vfs.Hole
		end := uint64(rapid.SampledFrom([]int{0, 4*mebibyte - 1000}).Draw(rt, "start"))
		for _, n := range rapid.SliceOfN(sizes, 1, 10).Draw(rt, "sizes") {
			ranges = append(ranges, vfs.Hole{Off: end, Len: uint64(n)})
			end += uint64(n + rapid.IntRange(0, 1).Draw(rt, "gap"))
		}
		ranges = rapid.Permutation(ranges).Draw(rt, "order")
		bubble.Test(t, func(t *testing.T) {
			e := newStreamEnv(t, class)
			for _, r := range ranges {
				e.send(r.Off, int(r.Len))
			}
			e.finish()
		})
	})
}
