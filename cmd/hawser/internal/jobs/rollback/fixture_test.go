package rollback

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/jobtest"
)

// A fixture is a volume's state machine without Raft. Its directory /d is rolled back.
type fixture struct {
	*testing.T
	*jobtest.Volume
	dirty  func() map[cluster.Ino]bool
	before func(fsm.Body) error // precedes each command of a rollback, except for pins

	hook  sync.Mutex // serializes before
	seq   uint64     // of the writer
	blobs uint32
}

func newVolume(t *testing.T) *fixture {
	f := &fixture{T: t, Volume: jobtest.NewVolume(t), dirty: func() map[cluster.Ino]bool { return nil }}
	f.check(errOf(f.apply(0, volume.Format{Class: cluster.Class{Copies: 1}, Mode: 0o755, Traces: true})))
	f.check(errOf(f.apply(0, &fsm.OpenWriter{Node: "n1", Nonce: 1})))
	f.must(volume.PutReplicaSet{Set: volume.ReplicaSet{Members: []cluster.StoreID{1}, Copies: 1}})
	return f
}

func newFixture(t *testing.T, files ...string) *fixture {
	f := newVolume(t)
	f.mkdir("d")
	f.write(files...)
	return f
}

func errOf[T any](_ T, err error) error { return err }

func (f *fixture) check(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) apply(writer cluster.WriterID, c fsm.Body) ([]byte, error) {
	return f.Apply(c, func(index uint64) fsm.Envelope {
		env := fsm.Envelope{Time: cluster.Time(index) * 1e6, Writer: writer}
		if writer != 0 {
			f.seq++
			env.Seq, env.LowWater = f.seq, 1
		}
		return env
	})
}

func (f *fixture) must(c fsm.Body) {
	f.Helper()
	f.check(errOf(f.apply(1, c)))
}

func (f *fixture) Sync(context.Context) error { return nil }

func (f *fixture) CreateSnapshot(_ context.Context, name string) (volume.SnapshotID, error) {
	body, err := f.apply(0, volume.CreateSnapshot{Name: name})
	id, _ := volume.DecodeID(body)
	return volume.SnapshotID(id), err
}

// ino returns the inode at a path, or 0.
func (f *fixture) ino(name string) cluster.Ino {
	if name == "." {
		return cluster.RootIno
	}
	e, _ := f.View().Lookup(f.ino(path.Dir(name)), path.Base(name))
	return e.Ino
}

func (f *fixture) create(name string, typ cluster.FileType) cluster.Ino {
	if f.ino(name) == 0 {
		f.must(volume.Create{Dir: f.mkdir(path.Dir(name)), Name: path.Base(name), Type: typ, Gen: 1})
	}
	return f.ino(name)
}

func (f *fixture) mkdir(name string) cluster.Ino { return f.create(name, cluster.TypeDirectory) }

// write writes files, given as PATH=DATA.
func (f *fixture) write(files ...string) {
	for _, file := range files {
		name, data, _ := strings.Cut(file, "=")
		f.must(volume.CommitExtents{Ino: f.create(name, cluster.TypeRegular), Extents: []volume.NewExtent{{Len: uint32(len(data)), Bytes: []byte(data)}}})
	}
}

// blobWrite returns a command that writes a new blob.
func (f *fixture) blobWrite(ino cluster.Ino, off uint64) volume.CommitExtents {
	f.blobs++
	b := volume.NewBlob{ID: cluster.MakeBlobID(1, f.blobs), Set: 1, Epoch: 1, Len: 100_000}
	return volume.CommitExtents{Ino: ino, Blobs: []volume.NewBlob{b}, Extents: []volume.NewExtent{{Off: off, Len: b.Len, Blob: b.ID}}}
}

func (f *fixture) remove(name string) {
	f.must(volume.Remove{Dir: f.ino(path.Dir(name)), Name: path.Base(name)})
}

func (f *fixture) rename(from, to string) {
	f.must(volume.Rename{FromDir: f.ino(path.Dir(from)), FromName: path.Base(from), ToDir: f.mkdir(path.Dir(to)), ToName: path.Base(to)})
}

func (f *fixture) link(from, to string) {
	f.must(volume.Link{Ino: f.ino(from), Dir: f.mkdir(path.Dir(to)), Name: path.Base(to)})
}

func (f *fixture) setQuota(dir string, hard volume.Usage) {
	f.must(volume.SetQuota{Target: volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(f.ino(dir))}, Limits: volume.Limits{Hard: hard}})
	for f.View().Uncounted() > 0 {
		f.must(volume.CountQuotas{})
	}
}

// snapshot takes a snapshot, and returns the description of /d.
func (f *fixture) snapshot(name string) string {
	f.check(errOf(f.CreateSnapshot(f.Context(), name)))
	return f.describe("d")
}

// list returns the inodes of a tree by path.
func (f *fixture) list(top string) map[string]cluster.Ino {
	all := map[string]cluster.Ino{top: f.ino(top)}
	for e := range entries(f.View(), all[top]) {
		maps.Copy(all, f.list(path.Join(top, e.Name)))
	}
	return all
}

// describe returns everything about a tree that a rollback restores.
func (f *fixture) describe(top string) string {
	var b strings.Builder
	v, all, first := f.View(), f.list(top), map[cluster.Ino]string{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		a, _ := v.Inode(all[name])
		if first[a.Ino] == "" {
			first[a.Ino] = name
		}
		target, _ := v.Readlink(a.Ino)
		fmt.Fprintf(&b, "%s (%s) type %d mode %o owner %d:%d acl %x size %d mtime %d device %d target %q", name, first[a.Ino], a.Type, a.Mode, a.UID, a.GID, string(a.ACL), a.Size, a.Mtime, a.Major, target)
		xattrs, _ := v.Xattrs(a.Ino)
		for _, x := range xattrs {
			value, _ := v.Xattr(a.Ino, x)
			fmt.Fprintf(&b, " %s=%q", x, value)
		}
		v.Extents(a.Ino, 0, a.Size, func(e *volume.Extent) bool {
			fmt.Fprintf(&b, " [%d+%d %d@%d %q]", e.Off, e.Len, e.Blob, e.BlobOff, e.Bytes)
			return true
		})
		b.WriteByte('\n')
	}
	return b.String()
}

func (f *fixture) expect(top, want string) {
	f.Helper()
	if got := f.describe(top); got != want {
		f.Fatalf("got\n%.6000s\nwant\n%.6000s", got, want)
	}
}

func (f *fixture) target(snapshot string) Target {
	s, _ := f.View().SnapshotNamed(snapshot)
	return Target{Dir: f.ino("d"), Path: "/d", Snapshot: s.ID, Source: f.ino("d")}
}

func (f *fixture) propose(_ context.Context, c fsm.Body) ([]byte, error) {
	f.hook.Lock()
	defer f.hook.Unlock()
	if f.before != nil && c.Kind() != volume.KindPinSnapshots {
		if err := f.before(c); err != nil {
			return nil, err
		}
	}
	return f.apply(1, c)
}

func noDirtyFiles(context.Context) (map[cluster.Ino]bool, error) { return nil, nil }

func (f *fixture) attempt(snapshot string) (undo string, err error) {
	w := Worker{
		Volume: f, Report: func(Progress) {},
		Dirty:   func(context.Context) (map[cluster.Ino]bool, error) { return f.dirty(), nil },
		Propose: f.propose,
	}
	_, undo, err = w.Run(f.Context(), f.target(snapshot))
	return undo, err
}

// rollBack rolls /d back, compares the result, and returns the undo snapshot.
func (f *fixture) rollBack(snapshot, want string) string {
	f.Helper()
	undo, err := f.attempt(snapshot)
	f.check(err)
	f.expect("d", want)
	return undo
}

// once runs fn just before the next command of a rollback.
func (f *fixture) once(fn func()) {
	f.before = func(fsm.Body) error {
		f.before = nil
		fn()
		return nil
	}
}
