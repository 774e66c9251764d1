package vfs_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs"
)

// A lateFollower is a replica that applies entries only when its front-end waits for them.
type lateFollower struct {
	*group
	replica  *fsm.Machine
	applying sync.Mutex
	applied  atomic.Uint64
}

func (g *lateFollower) IsLeader() bool  { return false }
func (g *lateFollower) Applied() uint64 { return g.applied.Load() }

func (g *lateFollower) WaitApplied(_ context.Context, index uint64) error {
	g.applying.Lock()
	defer g.applying.Unlock()
	for g.Applied() < index {
		e := <-g.log
		g.replica.Apply([]cluster.Entry{e})
		g.applied.Store(max(g.Applied(), e.Index))
	}
	return nil
}

// twoNodes has the front-end a on a lateFollower, and b on the leader, of a relaxed volume.
type twoNodes struct {
	a, b     *env
	follower *lateFollower
	placer   *interruptedPlacer // of a
}

const (
	holdFor  = 5 * time.Second
	heldFile = 8 * pooledWrite
)

func runTwoNodes(t *testing.T, name string, level cluster.Level, test func(*testing.T, *twoNodes)) {
	bubble.Run(t, name, func(t *testing.T) {
		disk := pebblevfs.NewMem()
		machine := func(dir string) *fsm.Machine {
			m, err := fsm.Open(fsm.Options{Dir: dir, FS: disk, Core: volume.New(), MemTableBytes: 1 << 20})
			succeed(t, err)
			t.Cleanup(func() { succeed(t, m.Close()) })
			return m
		}
		leader := machine("leader")
		g := &group{leader: leader, machine: leader, log: make(chan cluster.Entry, 1024)}
		g.do(t, volume.Format{Class: relaxed, Mode: 0o755})
		g.do(t, volume.PutReplicaSet{Set: volume.ReplicaSet{Members: []cluster.StoreID{1}, Copies: 1}})
		f := &lateFollower{group: g, replica: machine("follower")}
		n := &twoNodes{follower: f, placer: &interruptedPlacer{blobs: &blobs{group: g, data: map[cluster.BlobID][]byte{}}}}
		var cfg vfs.Config
		n.b = open(t, g, n.placer.blobs, func(c *vfs.Config) {
			c.Node, c.Level = "b", func() cluster.Level { return level }
			c.HoldFor, c.HeldFile, c.ReleaseEvery, c.TouchEvery = holdFor, heldFile, time.Hour, time.Hour
			cfg = *c
		})
		cfg.Node, cfg.Placer = "a", n.placer
		s, err := vfs.New(cfg)
		succeed(t, err)
		s.Mount(vfs.Mount{Volume: vfs.Volume{ID: 1, Name: "main"}, Group: f, View: volume.View{Reader: f.replica.Reader()}, Listen: f.replica.Listen})
		n.a = &env{T: t, System: s, group: g}
		t.Cleanup(n.a.stop)
		synctest.Wait()
		test(t, n)
	})
}

func succeed(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (e *env) change(f vfs.File, set vfs.SetAttr) {
	e.Helper()
	_, err := e.Setattr(req(), f, set, false)
	succeed(e, err)
}

func (e *env) openForWriting(f vfs.File) {
	e.Helper()
	succeed(e, e.PutState(req(), f, vfs.State{Client: 1, Access: volume.ShareWrite}))
}

// wantResend commits f, and checks whether a client must resend the writes that got the verifier v.
func (e *env) wantResend(f vfs.File, v vfs.Verifier, want bool) {
	e.Helper()
	got, err := e.Commit(req(), f)
	succeed(e, err)
	if resend := got != v; resend != want {
		e.Errorf("the client must resend: %v, want %v", resend, want)
	}
}

// laterChanges replace the first bytes of an empty file, and return its new contents.
var laterChanges = map[string]func(*env, vfs.File) string{
	"write": func(e *env, f vfs.File) string {
		e.write(f, 0, []byte("new"), vfs.FileSync)
		return "new"
	},
	"truncation": func(e *env, f vfs.File) string {
		e.change(f, vfs.SetAttr{Mask: cluster.SetSize})
		return ""
	},
	"truncating create": func(e *env, _ vfs.File) string {
		_, err := e.Create(req(), e.root(), "f", vfs.CreateArgs{Type: cluster.TypeRegular, How: vfs.Unchecked, Attr: vfs.SetAttr{Mask: cluster.SetSize}})
		succeed(e, err)
		return ""
	},
	"O_TRUNC over NFSv3": func(e *env, f vfs.File) string {
		e.change(f, vfs.SetAttr{Mask: cluster.SetMtimeNow})
		return ""
	},
	"O_TRUNC over NFSv4": func(e *env, f vfs.File) string {
		e.openForWriting(f)
		return ""
	},
	"hole": func(e *env, f vfs.File) string {
		succeed(e, e.Deallocate(req(), f, 0, 3))
		return ""
	},
	"clone": func(e *env, f vfs.File) string {
		source := e.create("source")
		e.write(source, 0, []byte("new"), vfs.FileSync)
		succeed(e, e.Clone(req(), source, 0, f, 0, 3))
		return "new"
	},
}

// TestLaterChangeStays buffers a write on one node, and replaces its bytes through another. Whether or not the first node has applied
// that change when it flushes, the file must keep its contents and modification time, and only that file's clients must resend.
func TestLaterChangeStays(t *testing.T) {
	for name, change := range laterChanges {
		for when, c := range map[string]struct {
			level   cluster.Level
			applied bool
		}{"applied": {cluster.Level9, true}, "missed": {cluster.Level9, false}, "level 8": {cluster.Level8, false}} {
			runTwoNodes(t, name+"/"+when, c.level, func(t *testing.T, n *twoNodes) {
				f, other := n.a.create("f"), n.a.create("other")
				v := n.a.write(f, 0, fill('a', pooledWrite), vfs.Unstable)
				ofOther := n.a.write(other, 0, []byte("other"), vfs.Unstable)
				shown := n.a.validators(f)
				time.Sleep(time.Millisecond)
				want := []byte(change(n.b, f))
				changed := n.b.validators(f)
				if c.applied {
					wantNoticed(t, "before the flush", shown, n.a.validators(f))
					n.a.wantContent(f, want)
				}
				n.a.wantResend(f, v, true)
				n.a.wantResend(other, ofOther, false)
				time.Sleep(2 * holdFor)
				for _, e := range []*env{n.a, n.b} {
					got := e.validators(f)
					wantNoticed(t, "after the flush", shown, got)
					if got.Size != changed.Size || got.Mtime != changed.Mtime {
						t.Errorf("got %+v, want the size and mtime of %+v", got, changed)
					}
					e.wantContent(f, want)
				}
				n.a.wantDirty("in the end", f, vfs.DirtyCounts{})
				if files, _ := n.a.DirtyFiles(1); len(files) > 0 {
					t.Errorf("the files %v are still dirty", files)
				}
			})
		}
	}
}

// TestNoFlushOverwrites buffers a write on one node, and lets another node overwrite a part of it before or during each kind of flush.
func TestNoFlushOverwrites(t *testing.T) {
	type scenario func(n *twoNodes, f vfs.File, overwrite func())
	then := func(flush func(*twoNodes, vfs.File)) scenario {
		return func(n *twoNodes, f vfs.File, overwrite func()) {
			overwrite()
			flush(n, f)
		}
	}
	duringPut := func(err error) scenario {
		return func(n *twoNodes, f vfs.File, overwrite func()) {
			n.placer.interrupt(func() error {
				overwrite()
				n.a.validators(f) // applies the change
				return err
			})
		}
	}
	for name, run := range map[string]scenario{
		"timer":    then(func(*twoNodes, vfs.File) {}),
		"memory":   then(func(n *twoNodes, _ vfs.File) { n.a.SetDirtyLimit(1) }),
		"chmod":    then(func(n *twoNodes, f vfs.File) { n.a.change(f, vfs.SetAttr{Mask: cluster.SetMode, Mode: 0o600}) }),
		"handoff":  then(func(n *twoNodes, _ vfs.File) { succeed(n.a, n.a.Flush(n.a.Context())) }),
		"volume":   then(func(n *twoNodes, _ vfs.File) { succeed(n.a, n.a.FlushVolume(n.a.Context(), 1)) }),
		"shutdown": then(func(n *twoNodes, _ vfs.File) { n.a.stop() }),
		"seal": then(func(n *twoNodes, f vfs.File) {
			n.b.group.do(n.b, volume.BeginSeal{Dir: cluster.RootIno})
			synctest.Wait()
			n.a.validators(f)
		}),
		"read": then(func(n *twoNodes, f vfs.File) {
			time.Sleep(3 * time.Second) // the read must catch up
			if got := string(n.a.read(f, 0, 8)); got != "new" {
				n.a.Errorf("got %q, want the later write", got)
			}
		}),
		"slow put":    duringPut(nil),
		"failing put": duringPut(cluster.ENOSPC),
		"retry after ENOSPC": func(n *twoNodes, _ vfs.File, overwrite func()) {
			failed := make(chan struct{})
			n.placer.interrupt(func() error {
				close(failed)
				return cluster.ENOSPC
			})
			<-failed
			synctest.Wait()
			overwrite()
		},
		"write that waits for space": func(n *twoNodes, f vfs.File, overwrite func()) {
			duringPut(nil)(n, f, overwrite)
			n.a.wantResend(f, n.a.write(f, 0, fill('a', heldFile/2), vfs.Unstable), true)
		},
	} {
		runTwoNodes(t, name, cluster.Level9, func(t *testing.T, n *twoNodes) {
			f := n.a.create("f")
			n.a.write(f, 0, fill('a', pooledWrite), vfs.Unstable)
			run(n, f, func() { n.b.write(f, 0, []byte("new"), vfs.FileSync) })
			time.Sleep(2 * holdFor)
			n.b.wantContent(f, []byte("new"))
			if used := n.a.DirtyQueue().Bytes; used != 0 {
				t.Errorf("the buffer still has %d bytes", used)
			}
		})
	}
}

// TestRaftSnapshotHidesChange lets a replica skip a change by installing a snapshot. It must drop the dirty data of that file only.
func TestRaftSnapshotHidesChange(t *testing.T) {
	for _, name := range []string{"write", "O_TRUNC over NFSv4"} {
		runTwoNodes(t, name, cluster.Level9, func(t *testing.T, n *twoNodes) {
			f, other := n.a.create("f"), n.a.create("other")
			v := n.a.write(f, 0, []byte("first attempt"), vfs.Unstable)
			ofOther := n.a.write(other, 0, []byte("other"), vfs.Unstable)
			want := laterChanges[name](n.b, f)
			synctest.Wait()
			checkpoint, err := n.follower.leader.Checkpoint("checkpoint")
			succeed(t, err)
			succeed(t, n.follower.replica.Restore("checkpoint"))
			n.follower.applied.Store(checkpoint.Index)
			n.a.wantResend(f, v, true)
			n.a.wantResend(other, ofOther, false)
			n.b.wantContent(f, []byte(want))
		})
	}
}

// TestRanksShareFile writes alternate bytes of a file through two nodes, right after a truncation. Nobody must have to resend, and each
// flush must be one command. At level 8, no command may have a field that the previous release does not know.
func TestRanksShareFile(t *testing.T) {
	for name, level := range map[string]cluster.Level{"level 8": cluster.Level8, "level 9": cluster.Level9} {
		runTwoNodes(t, name, level, func(t *testing.T, n *twoNodes) {
			f := n.a.create("f")
			n.a.validators(f)
			n.b.openForWriting(f)
			n.b.change(f, vfs.SetAttr{Mask: cluster.SetSize})
			before := n.b.group.Applied()
			var ofA, ofB vfs.Verifier
			for i := range uint64(3) {
				ofA = n.a.write(f, 2*i, []byte("a"), vfs.Unstable)
				ofB = n.b.write(f, 2*i+1, []byte("b"), vfs.Unstable)
			}
			n.b.wantResend(f, ofB, false)
			striped := req()
			striped.Striped()
			_, _, err := n.b.Write(striped, f, 6, []byte("s"), vfs.FileSync)
			succeed(t, err)
			n.a.wantResend(f, ofA, false)
			n.b.wantContent(f, []byte("abababs"))
			if commands := n.b.group.Applied() - before; commands != 3 {
				t.Errorf("got %d commands, want 3", commands)
			}
			listed := false
			n.b.view().Reader.Ascend([]byte("w"), []byte("x"), func(_, _ []byte) bool {
				listed = true
				return false
			})
			if listed != (level == cluster.Level9) {
				t.Errorf("the volume lists recent commands: %v", listed)
			}
		})
	}
}

// TestResendingEnds lets another node overtake each attempt of a live client. An attempt must soon be committed before its
// reply, and the node must buffer the file again later.
func TestResendingEnds(t *testing.T) {
	for name, lost := range map[string]int{"write": 3, "O_TRUNC over NFSv4": 1} {
		runTwoNodes(t, name, cluster.Level9, func(t *testing.T, n *twoNodes) {
			f := n.a.create("f")
			write := func(want vfs.Stability) vfs.Verifier {
				got, v, err := n.a.Write(req(), f, 0, []byte("live"), vfs.Unstable)
				succeed(t, err)
				if got != want {
					t.Fatalf("got the stability %v, want %v", got, want)
				}
				return v
			}
			for range lost {
				v := write(vfs.Unstable)
				laterChanges[name](n.b, f)
				n.a.wantResend(f, v, true)
			}
			write(vfs.FileSync)
			n.b.wantContent(f, []byte("live"))
			time.Sleep(time.Minute)
			n.a.wantResend(f, write(vfs.Unstable), false)
		})
	}
}

// TestHarmlessChangesRefuseFlush changes a file's mode just before the commands of a flush. The flush must repeat its command without
// storing the data again. If the changes never stop, it must end and ask the client to resend.
func TestHarmlessChangesRefuseFlush(t *testing.T) {
	for name, changes := range map[string]int{"twice": 2, "always": 1000} {
		runTwoNodes(t, name, cluster.Level9, func(t *testing.T, n *twoNodes) {
			f, data := n.a.create("f"), fill('a', pooledWrite)
			v := n.a.write(f, 0, data, vfs.Unstable)
			n.a.onCommits(func() {
				if changes > 0 {
					changes--
					n.b.change(f, vfs.SetAttr{Mask: cluster.SetMode, Mode: 0o600})
				}
			})
			n.a.wantResend(f, v, name == "always")
			n.placer.wantStored(t, "after the flush", 1)
			if name == "twice" {
				n.b.wantContent(f, data)
			}
		})
	}
}

// TestStableWriteEnds lets another node write the same bytes before every command of a stable write, which must still succeed.
func TestStableWriteEnds(t *testing.T) {
	runTwoNodes(t, "level 9", cluster.Level9, func(_ *testing.T, n *twoNodes) {
		f, competing := n.a.create("f"), false
		n.a.onCommits(func() {
			if !competing {
				competing = true
				n.b.write(f, 0, []byte("b"), vfs.FileSync)
				competing = false
			}
		})
		n.a.write(f, 0, []byte("a"), vfs.FileSync)
		n.b.wantContent(f, []byte("a"))
	})
}

// TestLiveClientWins has a live client write the same bytes as a dead client of another node. The live client's data must remain,
// or that client must be asked to resend it.
func TestLiveClientWins(t *testing.T) {
	runTwoNodes(t, "the older data is flushed first", cluster.Level9, func(_ *testing.T, n *twoNodes) {
		f := n.a.create("f")
		n.a.write(f, 0, []byte("dead"), vfs.Unstable)
		v := n.b.write(f, 0, []byte("live"), vfs.Unstable)
		n.a.mustCommit(f)
		n.b.wantResend(f, v, true)
	})
	runTwoNodes(t, "a stable write shares the buffer", cluster.Level9, func(_ *testing.T, n *twoNodes) {
		f := n.a.create("f")
		n.a.write(f, 0, fill('a', 100), vfs.Unstable)
		n.b.write(f, 0, fill('b', 4), vfs.FileSync)
		n.a.write(f, 2, []byte("live"), vfs.FileSync)
		n.b.wantContent(f, slices.Concat(fill('b', 2), []byte("live")))
	})
}
