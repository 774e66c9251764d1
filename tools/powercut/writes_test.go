package powercut

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/lonenode"
)

// A stream is a client that sends adjacent unstable WRITEs in bursts, and no COMMIT. The first
// WRITE of a burst is committed alone, and the front-end joins the others meanwhile.
type stream struct {
	name  string
	class cluster.Class
	size  int // of a WRITE, in bytes
	coded bool
}

const (
	burstWrites  = 4
	streamWrites = 2 * burstWrites
)

var streams = []stream{
	{name: "small", class: cluster.Class{Copies: copies}, size: 6 << 10}, // only the joined WRITEs need a blob
	{name: "relaxed", class: cluster.Class{Copies: copies, Consistency: cluster.Relaxed}, size: 40 << 10},
	{name: "coded", class: cluster.Class{Copies: copies, Code: theCode}, size: 344 << 10, coded: true},
}

// TestCutsOfJoinedWrites cuts the power at the syncs of a stream. Every answered WRITE must survive, and any
// other must be whole or absent. Its retransmission must take effect only if the original has not.
func TestCutsOfJoinedWrites(t *testing.T) {
	for _, s := range streams {
		bubble.Run(t, s.name, func(t *testing.T) {
			cuts := s.cutAll(&lab{t: t, seed: testtier.Seed(t)}, testtier.Pick(4, 1))
			t.Logf("the power went at %d syncs", cuts)
		})
	}
}

// TestBrokenJoinedWrites checks that the test detects the bugs of package mutation that concern joined WRITEs.
func TestBrokenJoinedWrites(t *testing.T) {
	testtier.Mutation(t)
	for want, rule := range map[string]mutation.Rule{"was answered": mutation.JoinedWaits, "executed twice": mutation.JoinedOnce} {
		bubble.Run(t, want, func(t *testing.T) {
			mutation.Break(rule)
			defer mutation.Restore()
			l := &lab{t: t, fault: breaksRule}
			streams[0].cutAll(l, 1)
			if !strings.Contains(strings.Join(l.found, "\n"), want) {
				t.Errorf("want %q, found %q", want, l.found)
			}
		})
	}
}

// cutAll cuts the power at syncs that are stride apart, until the stream ends first or a check fails.
func (s stream) cutAll(l *lab, stride int) (cuts int) {
	r := open(l, base(l.t, s.class), 0, 0, 0)
	ino := r.file("stream", []byte{0})
	delete(r.from.files, ino)
	from := r.close()
	for n := 1 + int(l.seed%uint64(stride)); len(l.found) == 0 && s.cutAt(l, from, ino, n); n += stride {
		cuts++
	}
	if cuts == 0 {
		l.failf("the power never went")
	}
	return cuts
}

// cutAt runs the stream with a power cut at the nth sync, and checks the outcome. It reports whether a cut happened.
func (s stream) cutAt(l *lab, from *image, ino cluster.Ino, n int) bool {
	f := s.startFrontEnd(open(l, from.clone(), n, 0, 0), ino)
	var answered [streamWrites]bool
	for first := 0; first < streamWrites && f.ctx.Err() == nil; first += burstWrites {
		f.sendBurst(first, answered[:])
	}
	f.stop()
	at := f.close()
	went := f.after != nil

	f = s.startFrontEnd(open(l, at, 0, 0, 0), ino)
	defer f.close()
	when := fmt.Sprint("sync ", n)
	f.check(when)
	if !went {
		f.checkJoined()
	}
	want := f.overwriteSurvivors(when, answered[:])
	for first := 0; first < streamWrites; first += burstWrites {
		f.sendBurst(first, answered[:])
	}
	for i := range streamWrites {
		if !answered[i] || !bytes.Equal(f.stored(i), want[i]) {
			l.failf("%s: the retransmission of WRITE %d has failed, or it has executed twice", when, i)
		}
	}
	f.stop()
	at.files = maps.Clone(at.files)
	at.files[ino] = slices.Concat(want...)
	(&job{done: func(*rig) []string { return nil }}).ends(f.rig)
	return went
}

// A frontEnd is the production file system on a rig, with the file of a stream.
type frontEnd struct {
	*rig
	stream
	fs   *vfs.System
	file vfs.File
}

func (s stream) startFrontEnd(r *rig, ino cluster.Ino) *frontEnd {
	cfg := lonenode.Config(slowPlacer{r.place}, r.place)
	cfg.Node, cfg.Now, cfg.CacheBytes = "front", now, 1<<20
	fs, err := vfs.New(cfg)
	if err != nil {
		r.t.Fatal(err)
	}
	fs.Mount(vfs.Mount{ID: theGroup, Name: "main", Group: slowGroup{r}, Lease: lonenode.NoLease(slowGroup{r}), View: r.view(), Machine: r.machine})
	context.AfterFunc(r.ctx, fs.Abort)
	return &frontEnd{rig: r, stream: s, fs: fs, file: vfs.File{Volume: theGroup, Ino: ino, Gen: 7}}
}

func (f *frontEnd) stop() {
	if err := f.fs.Shutdown(context.Background()); err != nil && !f.isCut(err) {
		f.failf("stopping the front-end: %v", err)
	}
}

// data returns the bytes of WRITE i.
func (s stream) data(i int) []byte { return bytes.Repeat([]byte{byte(i + 1)}, s.size) }

// sendBurst sends the unanswered WRITEs of a burst at once, and records which are answered before the power goes.
func (f *frontEnd) sendBurst(first int, answered []bool) {
	var writes sync.WaitGroup
	for i := first; i < first+burstWrites; i++ {
		if answered[i] {
			continue
		}
		writes.Go(func() {
			r := vfs.NewRequest(f.ctx, vfs.Cred{})
			r.SetOrigin(vfs.Origin{Session: [16]byte{1}, Slot: uint32(i), Seq: 1, Ordered: true}, false)
			_, err := f.fs.Write(r, f.file, uint64(i*f.size), f.data(i))
			f.cutter.mu.Lock()
			defer f.cutter.mu.Unlock()
			answered[i] = err == nil && f.after == nil
		})
		synctest.Wait()
	}
	writes.Wait()
}

// overwriteSurvivors checks what a power cut has left of each WRITE. As another client, it overwrites the
// unanswered ones that have taken effect. It returns what each range must hold after the retransmissions.
func (f *frontEnd) overwriteSurvivors(when string, answered []bool) (want [][]byte) {
	for i := range streamWrites {
		data, got := f.data(i), f.stored(i)
		survived := bytes.Equal(got, data)
		switch {
		case answered[i] && !survived:
			f.failf("%s: WRITE %d was answered, and is lost", when, i)
		case !survived && !bytes.Equal(got, make([]byte, f.size)):
			f.failf("%s: WRITE %d has taken effect in part", when, i)
		case survived && !answered[i]:
			data = f.data(100 + i)
			if _, err := f.fs.Write(vfs.NewRequest(f.ctx, vfs.Cred{}), f.file, uint64(i*f.size), data); err != nil {
				f.failf("%s: overwriting WRITE %d: %v", when, i, err)
			}
		}
		want = append(want, data)
	}
	return want
}

// stored returns what the state machine and the stores have in the range of WRITE i.
func (f *frontEnd) stored(i int) []byte {
	return f.content(fmt.Sprint("WRITE ", i), f.file.Ino, streamWrites*f.size)[i*f.size:][:f.size]
}

// checkJoined checks that each burst of a complete stream has left an extent of several WRITEs.
func (f *frontEnd) checkJoined() {
	joined := 0
	f.view().Extents(f.file.Ino, 0, uint64(streamWrites*f.size), func(e *volume.Extent) bool {
		b, _ := f.view().Blob(e.Blob)
		if int(e.Len) > f.size && f.coded == (b.Kind == volume.Coded) {
			joined++
		}
		return true
	})
	if joined != streamWrites/burstWrites {
		f.failf("%d bursts were joined and stored in the form of their class", joined)
	}
}

// A slowGroup lets virtual time pass before each command, so that the WRITEs of a burst wait at the same time.
type slowGroup struct{ *rig }

func (g slowGroup) Propose(ctx context.Context, cmd []byte) (uint64, []byte, error) {
	time.Sleep(time.Millisecond)
	return g.rig.Propose(ctx, cmd)
}

func (g slowGroup) Applied() uint64 {
	index, _ := g.machine.Applied()
	return index
}

func (g slowGroup) ReadIndex(context.Context) (uint64, error) { return g.Applied(), nil }
func (slowGroup) WaitApplied(context.Context, uint64) error   { return nil }
func (slowGroup) IsLeader() bool                              { return true }

// A slowPlacer lets virtual time pass before each put of copies, so that an early answer precedes the put's syncs.
type slowPlacer struct{ *placement.Placement }

func (p slowPlacer) Place(ctx context.Context, g cluster.GroupID, o placement.Options, alloc func() (cluster.BlobID, error), data [][]byte) (placement.Placed, []cluster.BlobID, error) {
	if o.Code.IsZero() {
		time.Sleep(time.Millisecond)
	}
	return p.Placement.Place(ctx, g, o, alloc, data)
}
