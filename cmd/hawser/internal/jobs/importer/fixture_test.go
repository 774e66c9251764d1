package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/jobtest"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
)

var errCrash = errors.New("crash")

// A fixture is a volume's state machine without Raft, and a bucket.
type fixture struct {
	*jobtest.Volume
	jobtest.Proposer
	t        *testing.T
	crashAt  uint64 // the job's command with this index takes effect without a reply, and no later one does
	bucket   *objtest.Fake
	store    objstore.Store // replaces bucket for the job, unless it is nil
	spec     Spec
	reported error
	mu       sync.Mutex // serializes the job's commands

	downloads  Downloads
	endsCopies bool          // sleep ends a conversion, without copying anything
	level      cluster.Level // 0 for the newest
	paused     func() bool   // reports the pause of the cluster's deletions, unless it is nil
}

// newFixture stores objects, given as KEY or KEY=DATA, under the imported prefix.
func newFixture(t *testing.T, objects ...string) *fixture {
	f := &fixture{Volume: jobtest.NewVolume(t), t: t}
	f.Proposer = f.propose
	f.must(volume.Format{Class: cluster.Class{Copies: 1}, Mode: 0o755})
	f.newRoot("set", objects...)
	return f
}

func (f *fixture) newRoot(name string, objects ...string) {
	root, err := MakeRoot(f.t.Context(), f, name)
	if err != nil {
		f.t.Fatal(err)
	}
	f.spec = Spec{Remote: 1, Prefix: "p/", Root: root, URL: "s3://b/p/", Path: "/main/" + name}
	f.fill(objects...)
}

// fill replaces the bucket's contents.
func (f *fixture) fill(objects ...string) {
	f.bucket = objtest.New()
	f.bucket.Set("p2/other", nil)
	for _, o := range objects {
		key, data, _ := strings.Cut(o, "=")
		f.bucket.Set("p/"+key, []byte(data))
	}
}

func (f *fixture) apply(c fsm.Body) ([]byte, error) {
	return f.Apply(c, func(index uint64) fsm.Envelope { return fsm.Envelope{Time: cluster.Time(index)} })
}

func (f *fixture) must(c fsm.Body) {
	f.t.Helper()
	if _, err := f.apply(c); err != nil {
		f.t.Fatalf("%T: %v", c, err)
	}
}

func (f *fixture) propose(c fsm.Body) (result []byte, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.crashAt == 0 || f.Index() < f.crashAt {
		result, err = f.apply(c)
	}
	if f.crashAt != 0 && f.Index() >= f.crashAt {
		return nil, errCrash
	}
	return result, err
}

// sleep does a front-end's part of sealing and unsealing.
func (f *fixture) sleep(context.Context, time.Duration) bool {
	if c, ok := f.View().Conversion(f.spec.Root); ok && c.State == volume.Converting && f.endsCopies {
		c.State = volume.Converted
		f.must(volume.PutConversion{Conversion: c})
	}
	if s, _ := ownSeal(f.View(), f.spec.Root); s.State == volume.Unsealing {
		f.must(volume.FinishUnseal{ID: s.ID})
	} else if s.ID != 0 {
		f.must(volume.AdvanceSeal{ID: s.ID})
	}
	return true
}

func (f *fixture) unseal() {
	s, _ := ownSeal(f.View(), f.spec.Root)
	f.must(volume.BeginUnseal{ID: s.ID})
	f.must(volume.FinishUnseal{ID: s.ID})
}

func (f *fixture) record() Import {
	x, _ := Find(f.View(), f.spec.Root)
	return x
}

func (f *fixture) begin() {
	f.t.Helper()
	if err := Begin(f.t.Context(), f, f.spec, true); err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) net() safety.Net {
	return safety.Net{
		Volume: f, Level: func() cluster.Level { return cmp.Or(f.level, cluster.NewestLevel) },
		ClusterPaused: func(context.Context) (bool, error) { return f.paused != nil && f.paused(), nil },
	}
}

func (f *fixture) attempt() error { return f.attemptUntil(f.t.Context()) }

func (f *fixture) attemptUntil(ctx context.Context) error {
	open := func(cluster.RemoteID) (objstore.Store, error) { return cmp.Or[objstore.Store](f.store, f.bucket), nil }
	report := func(_ cluster.RemoteID, err error) { f.reported = err }
	im := Importer{f, open, func(cluster.RemoteID) {}, report, f.sleep, slog.New(slog.DiscardHandler), &f.downloads, f.net()}
	return durable.NewRun(f, f.record().Job).Do(ctx, im.Run)
}

// finish runs the import to its end, and expects a sealed tree.
func (f *fixture) finish(tree ...string) Counts {
	f.t.Helper()
	if err := f.attempt(); err != nil {
		f.t.Fatal(err)
	}
	if s, _ := ownSeal(f.View(), f.spec.Root); s.State != volume.Sealed || f.record().Phase != Done {
		f.t.Fatalf("the seal is in state %d, and the import is %s", s.State, f.record().Phase)
	}
	f.expect(tree...)
	return f.record().Counts
}

func (f *fixture) refresh(tree ...string) Counts {
	f.t.Helper()
	f.begin()
	return f.finish(tree...)
}

func (f *fixture) expect(tree ...string) {
	f.t.Helper()
	if got := f.tree(f.spec.Root, ""); !slices.Equal(got, slices.Sorted(slices.Values(tree))) {
		f.t.Fatalf("the tree is %q, want %q", got, tree)
	}
}

// tree lists the files as PATH=DATA, or PATH:SIZE if the bucket has no such data, and the empty directories as PATH/.
func (f *fixture) tree(dir cluster.Ino, prefix string) (list []string) {
	v := f.View()
	v.ReadDir(dir, 0, func(e *volume.Dirent) bool {
		a, _ := v.Inode(e.Ino)
		src, ok := v.ImportedFrom(e.Ino)
		switch data := make([]byte, min(a.Size, 64)); {
		case e.Type == cluster.TypeDirectory:
			list = append(list, f.tree(e.Ino, prefix+e.Name+"/")...)
		case ok && f.bucket.Read(f.t.Context(), src.Key, src.ETag, 0, data) == nil:
			list = append(list, prefix+e.Name+"="+string(data))
		default:
			list = append(list, fmt.Sprint(prefix, e.Name, ":", a.Size))
		}
		return true
	})
	if len(list) == 0 {
		return []string{prefix}
	}
	slices.Sort(list)
	return list
}

func (f *fixture) ino(name string) cluster.Ino {
	e, _ := f.View().Lookup(f.spec.Root, name)
	return e.Ino
}
