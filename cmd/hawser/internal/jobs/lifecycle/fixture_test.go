package lifecycle

import (
	"context"
	"log/slog"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/jobtest"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
)

// A fixture is a volume's state machine without Raft, with a rule for /run, a clock and a bucket.
type fixture struct {
	*testing.T
	*jobtest.Volume
	jobtest.Proposer
	seq      uint64 // of the writer
	now      time.Time
	held     time.Duration // how far the confirmed time is behind now
	paused   bool          // the cluster's deletions
	spec     Spec
	dir      cluster.Ino
	dirty    map[cluster.Ino]bool
	bucket   *objtest.Fake
	imported []string // prefixes in the bucket
	log      strings.Builder
	before   func(fsm.Body) error // precedes each command of the job
}

func newFixture(t *testing.T, rule Rule, files ...string) *fixture {
	f := &fixture{T: t, Volume: jobtest.NewVolume(t), now: time.Unix(1e9, 0), bucket: objtest.New()}
	f.Proposer = f.propose
	f.must(volume.Format{Class: cluster.Class{Copies: 1}, Mode: 0o755, Traces: true})
	f.must(&fsm.OpenWriter{Node: "n1", Nonce: 1})
	f.dir = f.create(cluster.RootIno, "run", cluster.TypeDirectory)
	f.write(files...)
	rule.Match = "*"
	if f.spec = (Spec{Rule: rule, Dir: "/run"}); rule.CopyTo != "" {
		f.spec.CopyRemote, f.spec.CopyPrefix = 1, "p/"
	}
	f.check(Set(t.Context(), f, f.spec))
	f.sleep(time.Hour)
	return f
}

func (f *fixture) check(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) sleep(d time.Duration) { f.now = f.now.Add(d) }

func (f *fixture) apply(c fsm.Body) ([]byte, error) {
	f.sleep(time.Millisecond)
	env := fsm.Envelope{Time: cluster.Time(f.now.UnixNano())}
	if c.Kind() == volume.KindCommitExtents || c.Kind() == volume.KindLock || c.Kind() == volume.KindStageUpdates {
		f.seq++
		env.Writer, env.Seq = 1, f.seq
	}
	return f.Apply(c, func(uint64) fsm.Envelope { return env })
}

func (f *fixture) must(c fsm.Body) {
	f.Helper()
	_, err := f.apply(c)
	f.check(err)
}

func (f *fixture) propose(c fsm.Body) ([]byte, error) {
	if f.before != nil {
		if err := f.before(c); err != nil {
			return nil, err
		}
	}
	return f.apply(c)
}

// once runs fn just before the job's first command of a kind.
func (f *fixture) once(kind fsm.Kind, fn func(fsm.Body)) {
	f.before = func(c fsm.Body) error {
		if c.Kind() == kind {
			f.before = nil
			fn(c)
		}
		return nil
	}
}

// failOnce makes the job's first command of a kind fail with EIO.
func (f *fixture) failOnce(kind fsm.Kind) {
	f.before = func(c fsm.Body) error {
		if c.Kind() != kind {
			return nil
		}
		f.before = nil
		return cluster.EIO
	}
}

func (f *fixture) Name() string { return "main" }

func (f *fixture) create(dir cluster.Ino, name string, typ cluster.FileType) cluster.Ino {
	e, ok := f.View().Lookup(dir, name)
	if !ok {
		f.must(volume.Create{Dir: dir, Name: name, Type: typ, How: volume.Guarded, Gen: 1})
		e, _ = f.View().Lookup(dir, name)
	}
	return e.Ino
}

// ino returns the inode at a path below /run. It creates a missing one as a directory.
func (f *fixture) ino(name string) cluster.Ino {
	if name == "." {
		return f.dir
	}
	return f.create(f.ino(path.Dir(name)), path.Base(name), cluster.TypeDirectory)
}

// write writes files, given as PATH=DATA.
func (f *fixture) write(files ...string) {
	for _, file := range files {
		name, data, _ := strings.Cut(file, "=")
		if ino := f.create(f.ino(path.Dir(name)), path.Base(name), cluster.TypeRegular); data != "" {
			f.must(volume.CommitExtents{Ino: ino, Extents: []volume.NewExtent{{Len: uint32(len(data)), Bytes: []byte(data)}}})
		}
	}
}

func (f *fixture) open(name string) {
	s := &volume.State{Kind: volume.StateOpen, Client: 1, Access: volume.ShareWrite}
	s.Other[0] = 1
	f.must(volume.Create{Dir: f.ino(path.Dir(name)), Name: path.Base(name), Type: cluster.TypeRegular, Gen: 1, Open: s})
}

func (f *fixture) rename(dir cluster.Ino, from, to string) {
	f.must(volume.Rename{FromDir: dir, FromName: from, ToDir: dir, ToName: to})
}

func (f *fixture) worker() Worker {
	return Worker{
		Volume: f, Net: f.net(), Logger: slog.New(slog.NewTextHandler(&f.log, nil)),
		Dirty:      func(context.Context) (map[cluster.Ino]bool, error) { return f.dirty, nil },
		InUse:      func(context.Context, []cluster.Ino) (map[cluster.Ino]bool, error) { return f.dirty, nil },
		Source:     func() (volume.View, func(), error) { return f.View(), func() {}, nil },
		Open:       func(cluster.RemoteID) (objstore.Store, error) { return f.bucket, nil },
		Imported:   func(cluster.RemoteID) []string { return f.imported },
		Reclaiming: func() bool { return false },
		Wait:       func(context.Context, int) error { return nil },
		Now:        func() time.Time { return f.now },
		Confirmed:  func() time.Time { return f.now.Add(-f.held) },
	}
}

// newPass returns a pass of the rule that has yet to scan.
func (f *fixture) newPass() *pass {
	j, _ := f.View().Job(f.spec.key())
	r, err := decode(j)
	f.check(err)
	p := f.worker().newPass(r, durable.NewRun(f, j))
	p.net = p.openNet()
	return p
}

func (f *fixture) attempt() error { return f.attemptWith(f.worker()) }

func (f *fixture) attemptWith(w Worker) error {
	j, _ := f.View().Job(f.spec.key())
	return durable.NewRun(f, j).Do(f.Context(), w.Run)
}

func (f *fixture) expectLogged(text string, times int) {
	f.Helper()
	if got := strings.Count(f.log.String(), text); got != times {
		f.Errorf("%q was logged %d times, want %d:\n%s", text, got, times, &f.log)
	}
}

func (f *fixture) expect(want string) {
	f.Helper()
	var names []string
	f.View().ReadDir(f.dir, 0, func(e *volume.Dirent) bool {
		names = append(names, e.Name)
		return true
	})
	if slices.Sort(names); strings.Join(names, " ") != want {
		f.Errorf("got entries %q, want %q", names, want)
	}
}

// run runs the rule once, and compares the remaining entries.
func (f *fixture) run(want string) {
	f.Helper()
	f.check(f.attempt())
	f.expect(want)
}
