package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/inner"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
)

const root = cluster.RootIno

// A site is a volume's real state machine, with its blobs in memory.
type site struct {
	t *testing.T
	Worker
	machine  *fsm.Machine
	store    *objtest.Fake
	location Location
	rng      *rand.Rand
	applied  func(fsm.Body) // called after each command
	fault    func() error   // may refuse a command, or a call of the host
	ahead    time.Duration  // how far the stamps are ahead of the confirmed time
	since    cluster.Time   // of the last undelete

	mu         sync.Mutex
	index, seq uint64
	blobs      [][]byte
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newSite(t *testing.T, store *objtest.Fake, key byte) *site {
	return newOrderedSite(t, store, key, false)
}

func newOrderedSite(t *testing.T, store *objtest.Fake, key byte, oneOrder bool) *site {
	s := &site{t: t, store: store, location: Location{Name: "vault:main", Remote: 1, Path: "main/"}, rng: rand.New(rand.NewPCG(1, uint64(key))), blobs: [][]byte{nil}}
	s.machine = must(fsm.Open(fsm.Options{Dir: "/state", FS: vfs.NewMem(), Core: volume.New(), CacheBytes: 1 << 20, MemTableBytes: 4 << 20}))
	t.Cleanup(func() { must(0, s.machine.Close()) })
	s.Worker = Worker{
		Volume: s, Writer: s, ReadBlob: s.readBlob, Logger: slog.New(slog.DiscardHandler),
		Inner: func(context.Context) ([]inner.Volume, error) { return nil, nil },
		Stores: Stores{
			Node: "n1", Keys: &testKeys{}, Remote: func(cluster.RemoteID) (objstore.Store, error) { return store, nil },
			Recovered: func(cluster.VolumeID) bool { return false },
			RetainKey: func(context.Context, cluster.KeyID) error { return nil },
		},
		tuning: tuning{batch: 64 << 10, fanout: 2, candidates: 16, seek: 2, poll: time.Millisecond, prune: time.Hour},
	}
	s.newHost(1)
	must(0, s.Commit(t.Context(), volume.Format{HashKey: [16]byte{key}, OneOrder: oneOrder, Mode: 0o755, Class: cluster.Class{Copies: 1}}))
	must(0, s.Commit(t.Context(), &fsm.OpenWriter{Node: "n1", Nonce: 1}))
	s.do(volume.PutReplicaSet{Set: volume.ReplicaSet{Members: []cluster.StoreID{1}, Copies: 1}})
	return s
}

func newSource(t *testing.T) *site { return newSite(t, objtest.New(), 1) }

// second returns an empty volume that shares only the object store with s.
func (s *site) second() *site {
	d := newSite(s.t, s.store, 2)
	d.Stores, d.location, d.tuning = s.Stores, s.location, s.tuning
	return d
}

// withoutCheckpoints selects the sizes of production.
func (s *site) withoutCheckpoints() *site {
	s.tuning = defaultTuning
	s.tuning.checkpoint, s.tuning.poll = time.Hour, time.Millisecond
	return s
}

func (s *site) injected() error {
	if s.fault == nil {
		return nil
	}
	return s.fault()
}

func (s *site) apply(ctx context.Context, writer cluster.WriterID, b fsm.Body) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if err := s.injected(); err != nil {
		return nil, err
	}
	if s.applied != nil {
		defer s.applied(b)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index++
	env := fsm.Envelope{Time: s.Now(), Writer: writer}
	if writer != 0 {
		s.seq++
		env.Seq, env.LowWater = s.seq, 1
	}
	cmd := fsm.AppendCommand(nil, env, b)
	if len(cmd) > cluster.MaxCommand {
		s.t.Errorf("%T has %d bytes", b, len(cmd))
	}
	return fsm.SplitResult(bytes.Clone(s.machine.Apply([]cluster.Entry{{Index: s.index, Term: 1, Command: cmd}})[0]))
}

func (s *site) View() volume.View        { return volume.View{Reader: s.machine.Reader()} }
func (s *site) Name() string             { return "main" }
func (s *site) Record() registry.Volume  { return registry.Volume{Since: s.since} }
func (s *site) Abandon([]volume.NewBlob) {}

func (s *site) Commit(ctx context.Context, b fsm.Body) error {
	_, err := s.apply(ctx, 0, b)
	return err
}

func (s *site) Propose(ctx context.Context, b fsm.Body, _ []volume.NewBlob) ([]byte, error) {
	return s.apply(ctx, 1, b)
}

func (s *site) Now() cluster.Time { return cluster.Time(time.Now().Add(s.ahead).UnixNano()) }

func (s *site) ConfirmedTime() cluster.Time { return cluster.Time(time.Now().UnixNano()) }

func (s *site) PutJob(ctx context.Context, j volume.Job) (volume.Job, error) {
	body, err := s.apply(ctx, 0, volume.PutJob{Job: j})
	if err != nil {
		return j, err
	}
	return volume.DecodeJob(body)
}

func (s *site) CreateSnapshot(ctx context.Context, name string) (volume.SnapshotID, error) {
	body, err := s.apply(ctx, 0, volume.CreateSnapshot{Name: name})
	id, _ := volume.DecodeID(body)
	return volume.SnapshotID(id), err
}

func (s *site) PutData(_ context.Context, _ cluster.Class, _ cluster.Ino, _ uint64, parts [][]byte) (volume.NewBlob, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	data := slices.Concat(parts...)
	s.blobs = append(s.blobs, data)
	return volume.NewBlob{ID: cluster.MakeBlobID(1, uint32(len(s.blobs)-1)), Set: 1, Epoch: 1, Len: uint32(len(data)), CRC: checksum.Sum(data)}, nil
}

func (s *site) readBlob(_ context.Context, id cluster.BlobID, off uint32, dst []byte) error {
	if _, ok := s.View().Blob(id); !ok {
		return cluster.ENOBLOB
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	copy(dst, s.blobs[id.Counter()][off:][:len(dst)])
	return nil
}

func (s *site) do(b fsm.Body) []byte { return must(s.apply(s.t.Context(), 1, b)) }

func (s *site) make(c volume.Create) cluster.Ino {
	c.Gen = s.rng.Uint32() | 1
	return must(volume.DecodeCreateResult(s.do(c))).Attr.Ino
}

func (s *site) file(name string, size int) cluster.Ino {
	ino := s.make(volume.Create{Dir: root, Name: name, Type: cluster.TypeRegular})
	for off := 0; off < size; off += chunkSize {
		s.do(s.write(ino, uint64(off), min(size-off, chunkSize)))
	}
	return ino
}

// write returns a command that writes n incompressible bytes.
func (s *site) write(ino cluster.Ino, off uint64, n int) volume.CommitExtents {
	data := make([]byte, n)
	must(rand.NewChaCha8([32]byte(fmt.Appendf(nil, "%032d", s.rng.Uint64()))).Read(data))
	return s.writeBytes(ino, off, data)
}

func (s *site) writeBytes(ino cluster.Ino, off uint64, data []byte) volume.CommitExtents {
	c := volume.CommitExtents{Ino: ino, Extents: []volume.NewExtent{{Off: off, Len: uint32(len(data)), Bytes: data}}}
	if len(data) >= blockSize {
		c.Blobs = []volume.NewBlob{must(s.PutData(s.t.Context(), cluster.Class{}, ino, off, [][]byte{data}))}
		c.Extents[0].Blob, c.Extents[0].Bytes = c.Blobs[0].ID, nil
	}
	return c
}

// populate creates one of everything.
func (s *site) populate() {
	owner := cluster.SetAttr{Mask: cluster.SetUID | cluster.SetGID | cluster.SetMode | cluster.SetAtime | cluster.SetMtime, UID: 7, GID: 8, Mode: 0o6751, Atime: -5, Mtime: 12345}
	dir := s.make(volume.Create{Dir: root, Name: "a", Type: cluster.TypeDirectory, Attr: owner})
	s.do(volume.SetClass{Ino: dir, Class: cluster.Class{Copies: 1, Consistency: cluster.Relaxed, OldVersions: cluster.SharedVersions}})
	for kind := cluster.TypeRegular; kind <= cluster.TypeSocket; kind++ {
		s.make(volume.Create{Dir: dir, Name: fmt.Sprint("\xff", uint8(kind)), Type: kind, Attr: owner, Target: "../\xfe", Major: 8, Minor: 1})
	}
	sparse, small := s.file("b", 20000), s.file("c", 10)
	s.do(s.write(sparse, chunkSize-100, 5000))
	s.do(s.write(sparse, cluster.MaxFileSize-3, 3))
	s.do(volume.Link{Ino: sparse, Dir: dir, Name: "b"})
	s.do(volume.SetXattr{Ino: root, Name: "\xfd", Value: []byte{0xff, 0}})
	s.do(volume.SetXattr{Ino: small, Name: "a"})
	s.do(volume.SetAttr{Ino: small, Attr: cluster.SetAttr{Mask: cluster.SetACL, ACL: acl.New(acl.Entry{Who: acl.User, ID: 9, Rights: acl.Read})}})
	s.file("unlinked", 100)
	s.do(volume.Remove{Dir: root, Name: "unlinked"})
}

// mutate makes n random changes.
func (s *site) mutate(n int) {
	pick := func(kind cluster.FileType) cluster.Ino {
		inos := []cluster.Ino{root}
		s.View().InodesFrom(0, func(a cluster.Attr) bool {
			if a.Type == kind && a.Nlink > 0 {
				inos = append(inos, a.Ino)
			}
			return true
		})
		return inos[s.rng.IntN(len(inos))]
	}
	name := func() string { return string(rune('a' + s.rng.IntN(4))) }
	for n > 0 {
		dir, file := pick(cluster.TypeDirectory), pick(cluster.TypeRegular)
		off, size := s.rng.Uint64N(2)*(chunkSize-20000)+s.rng.Uint64N(40000), 1+s.rng.IntN(30000>>s.rng.IntN(5))
		commands := []fsm.Body{
			nil, nil, nil,
			volume.Create{Dir: dir, Name: name(), Type: cluster.FileType(1 + s.rng.IntN(3)), Target: "t", Gen: s.rng.Uint32()},
			volume.Link{Ino: file, Dir: dir, Name: name()},
			volume.Remove{Dir: dir, Name: name()},
			volume.Remove{Dir: dir, Name: name()},
			volume.Rename{FromDir: dir, FromName: name(), ToDir: pick(cluster.TypeDirectory), ToName: name()},
			volume.Punch{Ino: file, Off: off, Len: uint64(size)},
			volume.SetAttr{Ino: file, Attr: cluster.SetAttr{Mask: cluster.SetSize, Size: off}},
			volume.Clone{Src: pick(cluster.TypeRegular), Dst: file, DstOff: off, Len: uint64(size)},
			volume.SetXattr{Ino: file, Name: name(), Value: []byte(name())},
			volume.RemoveXattr{Ino: file, Name: name()},
		}
		c := commands[s.rng.IntN(len(commands))]
		if c == nil {
			c = s.write(file, off, size)
		}
		if _, err := s.apply(s.t.Context(), 1, c); err == nil {
			n--
		}
	}
}

// tree describes all that a client can see, and checks the volume's invariants.
func (s *site) tree() string {
	s.t.Helper()
	v := s.View()
	volume.Check(v, func(p volume.Problem) { s.t.Errorf("check: %v", p) })
	var out strings.Builder
	var walk func(string, cluster.Ino)
	walk = func(path string, ino cluster.Ino) {
		a, _ := v.Inode(ino)
		target, _ := v.Readlink(ino)
		fmt.Fprintf(&out, "%q %d %o %q %q", path, []uint64{
			uint64(a.Ino), uint64(a.Type), uint64(a.Nlink), uint64(a.UID), uint64(a.GID), a.Size, uint64(a.Major), uint64(a.Minor),
			uint64(a.Atime), uint64(a.Mtime), uint64(a.Ctime), uint64(a.Btime), uint64(a.Class.Consistency) | uint64(a.Class.OldVersions)<<8,
		}, a.Mode, target, a.ACL)
		for _, name := range must(v.Xattrs(ino)) {
			fmt.Fprintf(&out, " %q=%q", name, must(v.Xattr(ino, name)))
		}
		fmt.Fprintf(&out, " %x\n", s.blockSums(ino))
		v.ReadDir(ino, 0, func(e *volume.Dirent) bool {
			found, _ := v.Lookup(ino, e.Name)
			walk(path+"/"+e.Name, found.Ino)
			return true
		})
	}
	walk("", root)
	return out.String()
}

// blockSums returns the checksums of the blocks that are not holes.
func (s *site) blockSums(ino cluster.Ino) map[uint64]uint32 {
	sums := map[uint64]uint32{}
	var block [blockSize]byte
	s.View().Extents(ino, 0, cluster.MaxFileSize, func(e *volume.Extent) bool {
		data := e.Bytes
		if e.Blob != 0 {
			data = make([]byte, e.Len)
			must(0, s.readBlob(s.t.Context(), e.Blob, e.BlobOff, data))
		}
		for off := e.Off; off < e.End(); {
			i := off / blockSize
			if _, ok := sums[i]; !ok {
				clear(block[:])
			}
			off += uint64(copy(block[off%blockSize:], data[off-e.Off:]))
			sums[i] = checksum.Sum(block[:])
		}
		return true
	})
	return sums
}

func (s *site) wantTree(want string) {
	s.t.Helper()
	if got := s.tree(); got != want {
		s.t.Fatalf("got the files\n%.4000s\nwant\n%.4000s", got, want)
	}
}

func (s *site) repo() *Repository { return must(s.Stores.Open(s.t.Context(), s.location)) }

func (s *site) status(jobType string) Status { return describe(s, &s.View().Jobs(jobType)[0]) }

// attempt runs a job once, as a new leader would.
func (s *site) attempt(ctx context.Context, jobType string) error {
	return durable.NewRun(s, s.View().Jobs(jobType)[0]).Do(ctx, s.Run)
}

func (s *site) finish(jobType string) {
	s.t.Helper()
	if err := s.attempt(s.t.Context(), jobType); err != nil {
		s.t.Fatalf("%s: %v", jobType, err)
	}
}

func (s *site) request(when Trigger) {
	must(s.Stores.Create(s.t.Context(), s, s.location, when, func(*Options) {}))
}

// backUp takes a backup and returns its files.
func (s *site) backUp() string {
	s.t.Helper()
	s.request(Now)
	s.finish(TypeBackup)
	return s.tree()
}

// storeOnlySettings interrupts a backup as soon as it has stored its settings.
func (s *site) storeOnlySettings() {
	s.request(Now)
	s.runUntil(TypeBackup, func(fsm.Body) bool {
		_, c, _ := decodeJob(&s.View().Jobs(TypeBackup)[0])
		return c.Pending != nil && len(c.Pending.Settings) > 0
	})
}

// beginOldBackup leaves the job's record as release 0.4 stored it at the start of a backup, which has no settings.
func (s *site) beginOldBackup() {
	s.request(Now)
	s.runUntil(TypeBackup, func(fsm.Body) bool {
		return bytes.Contains(s.View().Jobs(TypeBackup)[0].Cursor, []byte(`"pending"`))
	})
	j := s.View().Jobs(TypeBackup)[0]
	_, c, err := decodeJob(&j)
	must(0, err)
	c.Pending.Contents, c.Pending.Settings, c.Pending.EveryInode = nil, nil, false
	j.Cursor = marshal(c)
	must(s.PutJob(s.t.Context(), j))
}

// backUpWithoutSettings finishes a backup that release 0.4 has begun.
func (s *site) backUpWithoutSettings() {
	s.t.Helper()
	s.beginOldBackup()
	s.finish(TypeBackup)
}

func (s *site) maintain(jobType string, o Options) error {
	must(s.repo().Maintain(s.t.Context(), s, jobType, o))
	return s.attempt(s.t.Context(), jobType)
}

func keep(n uint32) Options { return Options{Keep: n} }

// mirror returns a new volume with a restore job that has not run yet.
func (s *site) mirror(o Options) *site {
	d := s.second()
	must(d.repo().Restore(s.t.Context(), d, o, nil))
	return d
}

func (s *site) restored(number uint64) *site {
	s.t.Helper()
	d := s.mirror(Options{Backup: number})
	d.finish(TypeRestore)
	return d
}

// runUntil kills a job after the command for which stop returns true, and reports whether it did.
func (s *site) runUntil(jobType string, stop func(fsm.Body) bool) (killed bool) {
	s.t.Helper()
	ctx, kill := context.WithCancel(s.t.Context())
	defer kill()
	var mu sync.Mutex // a job commits some commands in parallel
	s.applied = func(b fsm.Body) {
		mu.Lock()
		defer mu.Unlock()
		if stop(b) {
			kill()
		}
	}
	err := s.attempt(ctx, jobType)
	if s.applied = nil; err != nil && !errors.Is(err, context.Canceled) {
		s.t.Fatalf("%s: %v", jobType, err)
	}
	return err != nil
}

// after returns a condition for runUntil that holds at the nth command.
func after(n int) func(fsm.Body) bool {
	return func(fsm.Body) bool { n--; return n == 0 }
}

func (s *site) reached(number uint64) bool {
	last := s.status(TypeRestore).Last
	return last != nil && last.Number == number
}

func (s *site) followTo(number uint64) {
	s.t.Helper()
	s.runUntil(TypeRestore, func(fsm.Body) bool { return s.reached(number) })
}

func wantError(t *testing.T, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Fatalf("got error %v, want %q", err, text)
	}
}
