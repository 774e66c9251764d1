package vfs_test

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/datastore/recode"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/recoding"
	"github.com/hawserfs/hawser/vfs/vfstest"
)

// recoded is the volume of an env as recoding sees it.
type recoded struct {
	recoding.View
	e *env
}

func (v recoded) Writer(ctx context.Context) (recode.Writer, error) { return v.e.Job(ctx, 1) }

// newCodedEnv is newEnv of a class with a code, and stores for it.
func newCodedEnv(t *testing.T, class cluster.Class, change func(*vfs.Config)) *env {
	class.Code = code21
	e := newEnv(t, class, change)
	e.group.do(t, volume.PutReplicaSet{Set: volume.ReplicaSet{Members: []cluster.StoreID{1, 2, 3}, Copies: 1, Code: code21}})
	return e
}

// recodeAll gives all blobs that are to be coded, or are, another form all the
// time, until it is stopped; what had the old form is gone soon. pass waits for one whole pass.
func (e *env) recodeAll() (pass func(), stop func() recode.Counters) {
	v := recoded{recoding.View{View: e.view()}, e}
	r := recode.New(recode.Config{Group: 1, Volume: v, Blobs: e.blobs, After: time.Nanosecond, Parallel: 2, Wait: pace.New(0).Wait})
	end, kick := make(chan struct{}), make(chan struct{})
	rng := rand.New(rand.NewPCG(1, 1))
	var wg sync.WaitGroup
	wg.Go(func() {
		for n := 0; ; n++ {
			select {
			case <-end:
				return
			case <-kick:
			case <-time.After(20 * time.Millisecond):
			}
			ctx := context.Background()
			if _, _, err := r.Step(ctx, now()); err != nil && !errors.Is(err, cluster.EFENCED) && !errors.Is(err, cluster.EAGAIN) {
				e.Errorf("coding: %v", err)
			}
			var ids []cluster.BlobID
			for _, s := range e.view().ReplicaSets() {
				e.view().SetBlobs(s.ID, 0, func(id cluster.BlobID) bool { ids = append(ids, id); return true })
			}
			for _, id := range ids {
				b, ok := e.view().StoredBlob(id)
				if !ok || rng.IntN(4) > 0 {
					continue
				}
				if b.Kind == volume.Coded {
					_, _ = r.Recode(ctx, b.ID, cluster.Code{}, 2) // as safe as its class asks for
				} else if b.Len >= cluster.MinCoded {
					_, _ = r.Recode(ctx, b.ID, code21, 0)
				}
			}
			// What the collector would delete.
			e.blobs.mu.Lock()
			for id := range e.blobs.data {
				if e.view().Deletable(id) {
					delete(e.blobs.data, id)
				}
			}
			e.blobs.mu.Unlock()
		}
	})
	pass = func() {
		kick <- struct{}{}
		kick <- struct{}{} // received when the first pass has ended
	}
	return pass, func() recode.Counters {
		close(end)
		wg.Wait()
		return r.Counters()
	}
}

// TestSuiteCoded: a volume of a class with a code is a file system as any other,
// also while its blobs become shards, and copies again.
func TestSuiteCoded(t *testing.T) {
	testtier.FullOnly(t)
	for name, class := range map[string]cluster.Class{"strict": strict, "relaxed": relaxed} {
		t.Run(name, func(t *testing.T) {
			e := newCodedEnv(t, class, nil)
			_, stop := e.recodeAll()
			vfstest.Run(t, e)
			t.Logf("%+v", stop())
		})
	}
}

// TestCodedFiles does what files can be done to with files of which most is in
// blobs that become shards and copies again meanwhile: overwrites, truncations,
// holes, clones. Each byte is what was written last.
func TestCodedFiles(t *testing.T) {
	for name, class := range map[string]cluster.Class{"strict": strict, "relaxed": relaxed} {
		t.Run(name, func(t *testing.T) {
			e := newCodedEnv(t, class, func(c *vfs.Config) { c.CacheBytes = 1 })
			pass, stop := e.recodeAll()
			rnd := rand.New(rand.NewPCG(7, 7))
			const files, limit, steps = 3, 2 << 20, 200
			var f [files]vfs.File
			var want [files][]byte
			for i := range f {
				f[i] = e.create(string(rune('a' + i)))
			}
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			grow := func(i int, n uint64) {
				if d := int(n) - len(want[i]); d > 0 {
					want[i] = append(want[i], make([]byte, d)...)
				}
			}
			for step := range steps {
				if step%20 == 0 {
					pass()
				}
				i, off := rnd.IntN(files), uint64(rnd.IntN(limit))
				n := uint64(1 + rnd.IntN(400_000))
				switch op := rnd.IntN(10); {
				case op < 5:
					p := fill(byte('a'+step%26), int(n))
					e.write(f[i], off, p)
					grow(i, off+n)
					copy(want[i][off:], p)
				case op == 5:
					_, err := e.Setattr(req(), f[i], vfs.SetAttr{Mask: cluster.SetSize, Size: off}, true)
					must(err)
					grow(i, off)
					want[i] = want[i][:off]
				case op == 6:
					n = min(n, uint64(len(want[i]))-min(off, uint64(len(want[i]))))
					if n > 0 {
						must(e.Deallocate(req(), f[i], off, n))
						clear(want[i][off : off+n])
					}
				case op == 7:
					j := (i + 1) % files
					if off+n <= uint64(len(want[i])) {
						to := uint64(rnd.IntN(limit))
						must(e.Clone(req(), f[i], off, f[j], to, n))
						grow(j, to+n)
						copy(want[j][to:], want[i][off:off+n])
					}
				case op == 8:
					_, err := e.Commit(req(), f[i])
					must(err)
				default:
					if off < uint64(len(want[i])) {
						n = min(n, uint64(len(want[i]))-off)
						if got := e.read(f[i], off, int(n)); !bytes.Equal(got, want[i][off:off+n]) {
							t.Fatalf("step %d: wrong bytes at [%d, %d) of file %d", step, off, off+n, i)
						}
					}
				}
			}
			for i := range f {
				if len(want[i]) > 0 {
					if got := e.read(f[i], 0, len(want[i])); !bytes.Equal(got, want[i]) {
						t.Errorf("wrong bytes in file %d", i)
					}
				}
			}
			c := stop()
			if c.Blobs == 0 {
				t.Errorf("hardly anything was recoded: %+v", c)
			}
			t.Logf("%+v", c)
		})
	}
}
