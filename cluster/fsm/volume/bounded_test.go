package volume

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/period"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A meteredCore counts the records that commands touch.
type meteredCore struct {
	core
	touched uint64         // by the last command
	dryRun  bool           // roll back each command, but return its result
	checker *columnChecker // checks each command, unless it is nil
}

func (c *meteredCore) Apply(tx *fsm.Tx, index uint64, env *fsm.Envelope, body []byte) []byte {
	check := func() {}
	if c.checker != nil {
		check = c.checker.watch(tx, env.Kind, body)
	}
	before := tx.Touched()
	result := c.core.Apply(tx, index, env, body)
	c.touched = tx.Touched() - before
	if _, err := fsm.SplitResult(result); err == nil {
		check()
	}
	if c.dryRun {
		tx.Rollback()
	}
	return result
}

// A world is a volume with n of everything that has no fixed limit.
type world struct {
	*dataEnv
	t     *testing.T
	n     int
	meter *meteredCore
	costs map[string]uint64
	kinds map[fsm.Kind]bool
	// checker, unless it is nil, checks the measured commands against the table. The world is then
	// too small for the errors that report a bound.
	checker *columnChecker

	set      ReplicaSet
	dir      cluster.Ino // has n files, each with an open and a lock of worldClient
	deep     cluster.Ino // has n ancestors
	big      cluster.Ino // has n extents, each in its own blob
	reserved cluster.Ino // has n reservations
	sparse   cluster.Ino // has as many bytes, but no records
	small    cluster.Ino // has one blob, which n files share
	shared   NewBlob
}

const (
	worldClient = 7
	worldStride = 1 << 20 // between the records of a file
)

func newMetered(t *testing.T, n int) *world {
	w := &world{t: t, n: n, meter: &meteredCore{}, costs: map[string]uint64{}, kinds: map[fsm.Kind]bool{}}
	w.dataEnv = newDataOn(t, newMachine(t, w.meter, 16<<20))
	t.Cleanup(w.close)
	w.open("a", "a")
	w.set = w.dataEnv.set(1, 2)
	w.must("", StepAudit{})
	return w
}

// batch applies the commands for 0 to n-1 together, which is faster than one at a time.
func (w *world) batch(n int, command func(i int) fsm.Body) {
	w.t.Helper()
	for first := 0; first < n; first += 500 {
		var entries []cluster.Entry
		for i := first; i < min(first+500, n); i++ {
			entries = append(entries, w.entry("a", command(i)))
		}
		for _, result := range w.m.Apply(entries) {
			if _, err := fsm.SplitResult(result); err != nil {
				w.t.Fatalf("%T: %v", command(0), err)
			}
		}
	}
}

func (w *world) add(dir cluster.Ino, name string, kind cluster.FileType) cluster.Ino {
	r, _ := DecodeCreateResult(w.must("", Create{Dir: dir, Name: name, Type: kind, Gen: 1}))
	return r.Attr.Ino
}

// fill creates a directory with n files, whose inode numbers follow its own.
func (w *world) fill(name string) cluster.Ino {
	dir := w.add(cluster.RootIno, name, cluster.TypeDirectory)
	w.batch(w.n, func(i int) fsm.Body { return Create{Dir: dir, Name: fmt.Sprint(i), Type: cluster.TypeRegular, Gen: 1} })
	return dir
}

func worldState(i int) State {
	return State{Other: StateID{byte(i), byte(i >> 8), byte(i >> 16)}, Client: worldClient, Access: ShareRead}
}

func newWorld(t *testing.T, n int) *world {
	w := newMetered(t, n)
	w.big, w.reserved, w.sparse, w.small = w.create("big"), w.create("reserved"), w.create("sparse"), w.create("small")
	w.shared = w.blob("a", w.set, 100)
	w.must("a", commitOf(w.small, w.shared))
	w.must("a", CommitExtents{Ino: w.small, MarkWindows: true})
	w.must("", SetAttr{Ino: w.sparse, Attr: cluster.SetAttr{Mask: cluster.SetSize, Size: uint64(n) * worldStride}})
	w.batch(n, func(i int) fsm.Body {
		c := commitOf(w.big, w.blob("a", w.set, 100))
		c.Extents[0].Off = uint64(i) * worldStride
		return c
	})
	w.batch(n, func(i int) fsm.Body { return reserveRange(w.reserved, uint64(i)*worldStride, 100) })
	w.dir = w.fill("dir")
	w.batch(n, func(i int) fsm.Body { return Clone{Src: w.small, Dst: w.file(i)} })
	w.batch(n, func(i int) fsm.Body { return PutState{Ino: w.file(i), State: worldState(i)} })
	w.batch(n, func(i int) fsm.Body { return Lock{Ino: w.file(i), Client: worldClient} })
	top := w.add(cluster.RootIno, "deep", cluster.TypeDirectory)
	w.batch(n, func(i int) fsm.Body {
		return Create{Dir: top + cluster.Ino(i), Name: "d", Type: cluster.TypeDirectory, Gen: 1}
	})
	w.deep = top + cluster.Ino(n)
	w.snapshot("first")
	return w
}

func (w *world) file(i int) cluster.Ino { return w.dir + 1 + cluster.Ino(i) }

// try measures a command and rolls it back. The command must end with the given error, if any.
func (w *world) try(name string, c fsm.Body, want ...error) {
	w.t.Helper()
	w.meter.dryRun = true
	defer func() { w.meter.dryRun = false }()
	w.run(name, c, want...)
}

// run measures a command and keeps its effect.
func (w *world) run(name string, c fsm.Body, want ...error) []byte {
	w.t.Helper()
	w.meter.checker = w.checker
	body, err := w.apply("a", c)
	w.meter.checker = nil
	if err != append(want, nil)[0] && (err != nil || w.checker == nil) {
		w.t.Errorf("%T %s with n = %d: got %v, want %v", c, name, w.n, err, want)
	}
	w.kinds[c.Kind()] = true
	name = fmt.Sprintf("%T %s", c, name)
	w.costs[name] = max(w.costs[name], w.meter.touched)
	return body
}

func (w *world) runForID(c fsm.Body) uint64 { return w.resultID(w.run("", c), nil) }

func (w *world) fence(name string) JobFence {
	j, _ := DecodeJob(w.run("", PutJob{Job: Job{JobKey: JobKey{Type: "test", Name: name}}}))
	return j.Fence()
}

// boundedCases run every kind of command, in this order, against the largest thing that it
// can meet in a world. Add a new command to the case of its feature, or add a case.
var boundedCases = []func(w *world){
	(*world).measureTree, (*world).measureJunctions, (*world).measureData, (*world).measureState, (*world).measureTier, (*world).measureImport,
	(*world).measureTrash, (*world).measureDeletions, (*world).measureMigration,
	(*world).measureCrowds, (*world).measureTurnover, (*world).measureLifecycle, (*world).measureAudit, (*world).measureQuotas, (*world).measureSeals, (*world).measureSnapshots,
	(*world).measureMirror,
}

func (w *world) measureTree() {
	w.try("", Format{})
	w.run("", IndexParents{})
	w.run("", Link{Ino: w.small, Dir: w.deep, Name: "link"})
	w.run("in a deep directory", Remove{Dir: w.deep, Name: "link"})
	for _, name := range []string{"new", "\xff"} {
		w.run("", Create{Dir: w.dir, Name: name, Type: cluster.TypeRegular, Gen: 1})
		w.try("", Link{Ino: w.big, Dir: w.dir, Name: name + "2"})
		w.try("over a large file", Rename{FromDir: w.dir, FromName: name, ToDir: cluster.RootIno, ToName: "big"})
		w.run("", Remove{Dir: w.dir, Name: name})
	}
	for _, name := range []string{"x", "\xff"} {
		w.run("", SetXattr{Ino: w.big, Name: name})
		w.run("", RemoveXattr{Ino: w.big, Name: name})
	}
	w.try("a large file", Remove{Dir: cluster.RootIno, Name: "big"})
	w.try("a large directory", Rename{FromDir: cluster.RootIno, FromName: "dir", ToDir: cluster.RootIno, ToName: "other"})
	w.try("into a deep directory", Rename{FromDir: cluster.RootIno, FromName: "dir", ToDir: w.deep, ToName: "dir"}, cluster.EXDEV)
	w.try("", SetClass{Ino: w.big, Class: cluster.Class{Copies: 3}})
	w.try("", Touch{Inos: []cluster.Ino{w.big, w.dir}, Atime: math.MaxInt64})
	w.try("", PutConversion{NewConversion(w.dir, "/dir", cluster.Class{Copies: 3})})
}

func (w *world) measureData() {
	empty := cluster.SetAttr{Mask: cluster.SetSize}
	for _, name := range []string{"big", "reserved"} {
		ino := w.named(name)
		w.try("truncating "+name, Create{Dir: cluster.RootIno, Name: name, Type: cluster.TypeRegular, Gen: 1, Attr: empty})
		w.try("truncating "+name, SetAttr{Ino: ino, Attr: empty})
		w.try("shortening "+name, SetAttr{Ino: ino, Attr: cluster.SetAttr{Mask: cluster.SetSize, Size: 1}}, cluster.ERETRY)
		w.try(name, Punch{Ino: ino, Len: cluster.MaxFileSize})
		w.try("reserving "+name, reserveRange(ino, 0, uint64(w.n)*worldStride))
		w.try("a hole over "+name, Clone{Src: w.sparse, Dst: ino})
		w.try("data over "+name, Clone{Src: w.big, Dst: ino, Snapshot: 1})
		w.try(name, commitOf(ino, w.blob("a", w.set, cluster.MaxBlob)))
	}
	w.try("from a large file", Clone{Src: w.big, Dst: w.sparse})
	to := w.blob("a", w.set, 100)
	w.try("", Recode{Blob: w.shared.ID, From: w.shared.ID, To: to})
	w.try("", JudgeBlobs{Verdicts: []Verdict{{Blob: w.shared.ID, Set: w.set.ID, Epoch: w.set.Epoch, Fate: FateStranded}}})
	w.try("", Relocate{Blobs: []NewBlob{to}, Moves: []Move{{Ino: w.small, Len: 100, Blob: w.shared.ID, NewBlob: to.ID}}})
	w.try("", PutReplicaSet{Set: w.set})
	w.try("", PutReplicaSets{Sets: []ReplicaSet{w.set, {Members: w.set.Members, Copies: 2}}})
	w.try("", SkipIDs{})
	sets := []cluster.ReplicaSetID{w.set.ID}
	w.try("", CountSets{Sets: sets})
	w.count(w.set.ID)
	w.finishBlobs()
	w.try("", TransferBlobs{From: w.set.ID, Limit: math.MaxUint64})
	w.try("", DropSets{Sets: sets})
	w.try("", Collected{Set: w.set.ID, Blobs: []cluster.BlobID{to.ID}})
}

func (w *world) measureState() {
	ino, open := w.file(0), worldState(0)
	open.Access = ShareWrite
	w.try("", Lock{Ino: ino, Client: worldClient, End: 9})
	w.try("", Unlock{Ino: ino, End: 9})
	w.try("", ReleaseClient{Client: worldClient})
	w.run("", ListMigrants{Add: []Migrant{{MigrantID(1), worldClient}}})
	w.try("", TransferClients{Transfers: []Transfer{{worldClient, MigrantID(1)}}})
	w.try("", ClaimStates{Ino: ino, Migrant: MigrantID(1), Client: worldClient, States: []StateID{open.Other}})
	w.try("", PutState{Ino: ino, State: open})
	w.try("", PutStates{Files: []FileStates{{Ino: ino, States: []State{open}}}})
	w.try("", DropStates{Refs: []StateRef{{Ino: ino, Other: open.Other}}})
	w.try("", RecallDelegations{Ino: ino})
	w.try("", GrantLayout{Ino: ino, Client: worldClient})
	w.try("", FenceLayouts{Ino: ino, Client: worldClient, End: math.MaxUint64})
}

// measureCrowds puts more records into one place than a limit allows.
func (w *world) measureCrowds() {
	dense, _ := w.fragmented("dense", w.set, uint32(4*w.n))
	w.try("over tiny extents", commitOf(dense, w.blob("a", w.set, cluster.MaxBlob)), cluster.ERETRY)
	w.try("inline over tiny extents", writeZeros(dense, 0, cluster.MaxInline))

	if !mutation.Enabled {
		return // the rest needs a lower limit
	}
	defer lowerLimit(w.t, maxStates, MaxPunch)()
	open := worldState(w.n)
	open.Deny = ShareWrite
	w.must("", Remove{Dir: cluster.RootIno, Name: "dense"})
	w.batch(w.n, func(i int) fsm.Body {
		return PutStates{Files: []FileStates{{Ino: dense, States: []State{worldState(i)}}}}
	})
	w.try("among many opens", PutState{Ino: dense, State: open}, cluster.ENOSPC)
	w.try("among many opens", Lock{Ino: dense, Client: worldClient}, cluster.ENOSPC)
}

// measureTurnover runs commands where many records have come and gone, and among many readers.
func (w *world) measureTurnover() {
	for name, workload := range busyWorkloads {
		w.costs[name] = w.roundCost(workload(w, w.create(name)), w.n/8)
	}
}

func (w *world) measureTier() {
	w.try("with too many owners", w.offloadOf("a", w.shared.ID), cluster.ECONFLICT)
	w.try("", ObjectsDeleted{Remote: 1, Blobs: []cluster.BlobID{w.shared.ID}})
	w.try("", FenceKey{Key: 1})
	w.try("", DequeueCold{Files: []Mark{{Ino: w.big}}})
}

func (w *world) measureImport() {
	pass := ImportPass{Fence: w.fence("import"), Root: w.dir, Number: 1}
	object := ImportedObject{Path: "object", ETag: "e", Size: uint64(w.n) * cluster.MaxBlob}
	w.try("", ImportObjects{ImportPass: pass, Remote: 1, Gen: 1, Objects: []ImportedObject{object}})
	w.try("", PruneImport{ImportPass: pass, Paths: []string{"0"}})
	w.try("", RecordSums{Blobs: []BlobSums{{Blob: w.shared.ID}}})
	file := Update{Ino: w.big, Kind: UpdateInode, Attr: cluster.Attr{Gen: 1, Type: cluster.TypeRegular, Nlink: 1}}
	w.try("create", Extract{Fence: pass.Fence, Action: ExtractCreate, Dir: w.dir, Name: "new", Update: file})
	w.try("", ExtractFiles{Fence: pass.Fence, Files: []MigrationStep{{Name: "whole", Attr: file.Attr}}, Dirs: []cluster.Ino{w.dir}})
	w.try("finish", Extract{Fence: pass.Fence, Action: ExtractFinish, Update: file})
	j, _ := w.view.Job(pass.Fence.JobKey)
	w.try("", DeleteJob{JobKey: j.JobKey, ID: j.ID})
}

// measureLifecycle uses a small unit in a large directory. MaxUnitInodes bounds a large unit.
func (w *world) measureLifecycle() {
	ino := w.add(w.dir, "unit", cluster.TypeDirectory)
	a, _ := w.view.Inode(ino)
	unit := UnitTarget{w.fence("lifecycle"), w.dir, UnitRef{Name: "unit", Ino: ino, Mtime: a.Mtime, Digest: w.view.Unit(ino, nil).Digest}}
	w.try("", RestartAges{Inos: []cluster.Ino{w.dir}})
	w.try("", ConvertUnit{UnitTarget: unit, Class: cluster.Class{Copies: 3}})
	w.run("", DetachUnit{UnitTarget: unit, Path: "/dir"})
	w.try("", ReattachUnit{unit})
	w.batch(w.n, func(i int) fsm.Body { return Link{Ino: w.small, Dir: ino, Name: fmt.Sprint(i)} })
	for _, there := w.view.Inode(ino); there && !w.t.Failed(); _, there = w.view.Inode(ino) {
		w.run("", ReclaimUnit{UnitTarget: unit, Written: math.MaxInt64})
	}
}

func (w *world) measureAudit() {
	w.run("", StepAudit{Found: []BlobUse{{w.shared.ID, w.small}}})
	review := w.view.Reviews(0, 1)[0]
	review.Owners = []cluster.Ino{w.small}
	w.try("", ReviewBlobs{Reviews: []Review{review}, Finish: true})
}

func (w *world) measureQuotas() {
	limits := Limits{Hard: Usage{Bytes: 1 << 50}}
	w.batch(50, func(i int) fsm.Body { return Link{Ino: w.file(i), Dir: w.deep, Name: fmt.Sprint(i)} })
	w.try("", SwapQuota{Target: treeAt(w.dir), New: limits})
	w.run("", SetQuota{Target: treeAt(w.dir), Limits: limits})
	w.try("from a deep directory during a count", Rename{FromDir: w.deep, FromName: "0", ToDir: cluster.RootIno, ToName: "0"}, cluster.EXDEV)
	for w.view.Uncounted() > 0 {
		w.run("", CountQuotas{})
	}
	w.must("", SetQuota{Target: treeAt(w.deep), Limits: limits})
	w.run("of links in a deep directory", CountQuotas{})
	w.batch(w.n, func(i int) fsm.Body { return chown(w.file(i), uint32(i)) })
	for !w.view.MetadataCounted() {
		w.run("", CountMetadata{})
	}
	w.try("", SwapDefaultQuota{Owners: QuotaUser, New: DefaultQuota{Limits: limits, Grace: 1}})
	w.try("", RemoveQuota{treeAt(w.dir)})
}

func (w *world) measureSeals() {
	w.run("", BeginSeal{Dir: w.dir})
	id := w.index
	for s, _ := w.view.Seal(id); s.State == SealMarking; s, _ = w.view.Seal(id) {
		w.run("", AdvanceSeal{ID: id})
	}
	w.run("", ConfirmSeal{ID: id, State: SealFlushing})
	w.run("", AdvanceSeal{ID: id})
	w.try("", ReopenSeal{Fence: w.fence("refresh"), ID: id})
	w.run("", BeginUnseal{ID: id})
	w.run("", ConfirmSeal{ID: id, State: Unsealing})
	w.run("", FinishUnseal{ID: id})
}

func (w *world) measureSnapshots() {
	w.try("", CreateSnapshot{Name: "second"})
	w.try("a drop", BeginTraces{Drop: true})
	w.try("", BeginTraces{})
	w.try("", PinSnapshots{Dir: w.dir, IDs: []SnapshotID{1}})
	w.try("a clone", IfUnchanged{w.sparse, w.attrOf(w.sparse).Change, Clone{Src: w.big, Dst: w.sparse, Snapshot: 1}})
	w.try("a removal", IfUnchanged{w.big, w.attrOf(w.big).Change, Remove{Dir: cluster.RootIno, Name: "big"}})
	w.try("", SwapSnapshotSchedule{New: SnapshotSchedule{Daily: 1}})
	w.try("", ChangeSnapshotSchedule{SwapSnapshotSchedule{New: SnapshotSchedule{Daily: 1}}, 1})
	w.run("", SetSnapshotSchedule{SnapshotSchedule{Daily: 1}})
	w.try("", RunSnapshotSchedule{Period: period.Daily})
	for _, name := range []string{"big", "dir"} {
		id := w.runForID(BeginRestore{Snapshot: 1, Source: w.named(name), Dir: cluster.RootIno, Name: "copy"})
		w.try(name, AdvanceRestore{ID: id})
		w.try(name, StepRestore{ID: id})
		w.run("", CancelRestore{ID: id})
	}
	w.run("", emptying(w.reserved))
	w.run("stale records", Reap{Max: 1024})
	for w.view.Reapable(0) {
		w.must("", Reap{Max: maxReap})
	}
	w.run("", Remove{Dir: cluster.RootIno, Name: "big"})
	w.run("", ReleaseUnlinked{Inos: []cluster.Ino{w.big}})
	w.run("", Reap{Max: 1024})
	w.run("", DeleteSnapshot{ID: 1})
	w.run("", SweepSnapshot{ID: 1})
}

// measureMirror needs a volume of its own.
func (w *world) measureMirror() {
	m := newMetered(w.t, w.n)
	m.costs, m.kinds, m.checker = w.costs, w.kinds, w.checker
	j, _ := DecodeJob(m.run("", BeginMirror{Job: PutJob{Job: Job{JobKey: JobKey{Type: "test"}}}}))
	const extents = 100
	file := func(i int, size uint64) Update {
		attr := cluster.Attr{Gen: 1, Type: cluster.TypeRegular, Nlink: 1, Size: size}
		return Update{Ino: cluster.Ino(i + 2), Kind: UpdateInode, Attr: attr}
	}
	contents := func(i int) fsm.Body {
		data := Update{Ino: cluster.Ino(i + 2), Kind: UpdateData}
		for k := range uint64(extents) {
			data.Extents = append(data.Extents, inline(2*k, []byte{1}))
		}
		return StageUpdates{Fence: j.Fence(), Updates: []Update{file(i, 2*extents), data}}
	}
	m.batch(w.n/extents, contents)
	shrink := StageUpdates{Fence: j.Fence()}
	for i := range w.n / extents {
		shrink.Updates = append(shrink.Updates, file(i, 1))
	}
	m.run("before the first switch", shrink)
	// This update is cheap, but must not overtake the staged one of its file.
	last := file(w.n/extents-1, 2*extents)
	m.must("a", StageUpdates{Fence: j.Fence(), Updates: []Update{last}})
	for at := (Mirror{}); at.At.Number == 0 && !w.t.Failed(); at, _ = m.view.Mirror() {
		m.run("", StepMirror{Fence: j.Fence(), To: MirrorPoint{Number: 1}})
	}
	if a := m.attrOf(last.Ino); a.Size != 2*extents || a.Used != 1 {
		w.t.Errorf("the last file has %d bytes and uses %d, want %d and 1", a.Size, a.Used, 2*extents)
	}
	m.batch(w.n/extents, contents)
	for at := (Mirror{}); at.At.Number != 2 && !w.t.Failed(); at, _ = m.view.Mirror() {
		m.run("", StepMirror{Fence: j.Fence(), To: MirrorPoint{Number: 2}})
	}
	stage := func(i int) fsm.Body { return StageUpdates{Fence: j.Fence(), Updates: []Update{file(i, 0)}} }
	m.batch(w.n, stage)
	m.try("", stage(w.n))
	m.try("switch", StepMirror{Fence: j.Fence(), To: MirrorPoint{Number: 3}})
	m.try("discard", StepMirror{Fence: j.Fence(), Action: MirrorDiscard})
}

// maxTouched is more than any command may touch in a world.
const maxTouched = 150_000

// TestEveryCommandIsBounded runs every kind in the command table in two worlds, both larger
// than any step. A command whose work grows with the world touches 2.5 times as many records.
// The deleted keys that a command steps over count as records.
//
// Some work is bounded by a constant that no world reaches:
//   - A file has at most maxLocks (16,384) locks and maxStates (32,768) states. Seals, imports and
//     lifecycle rules read them for each file of a step, up to the first one of a writer.
//   - A lifecycle rule's unit has at most MaxUnitInodes (32,768) inodes.
//   - An UpdateData covers at most cluster.MaxBlob bytes of a mirror, whose extents consist of
//     the blocks of backups.
//
// Two costs have no such bound. A change of usage updates each quota that encloses the file, and
// the first scan of a range steps over its tombstones (see TestWorkAfterDeletionsIsLinear).
func TestEveryCommandIsBounded(t *testing.T) {
	testtier.FullOnly(t)
	const n = MaxPunch + 400
	small, large := newWorld(t, n), newWorld(t, n*5/2)
	for _, measure := range boundedCases {
		measure(small)
		measure(large)
	}
	for kind, c := range commands {
		if c.handler.apply != nil && !large.kinds[fsm.Kind(kind)] {
			t.Errorf("kind %d is missing from boundedCases", kind)
		}
	}
	var lines []string
	for name, cost := range large.costs {
		lines = append(lines, fmt.Sprintf("%7d %7d %s\n", small.costs[name], cost, name))
		if cost > small.costs[name]*7/4+200 || cost > maxTouched {
			t.Errorf("%s touches %d records with n = %d, and %d with n = %d", name, small.costs[name], small.n, cost, large.n)
		}
	}
	slices.Sort(lines)
	t.Logf("records touched:\n%s", lines)
}

// Each step of these jobs scans a range that holds the tombstones of all earlier deletions.
func TestWorkAfterDeletionsIsLinear(t *testing.T) {
	restoreRemoved := func(keepEvery int) func(w *world) {
		return func(w *world) {
			dir := w.fill("dir")
			snap := w.snapshot("s")
			for i := range w.n {
				if (i+1)%keepEvery != 0 {
					w.must("", Remove{Dir: dir, Name: fmt.Sprint(i)})
				}
			}
			id := w.beginRestore(snap, dir, "copy")
			for r, _ := w.view.Restore(id); r.State == Restoring; r, _ = w.view.Restore(id) {
				w.must("", StepRestore{ID: id})
				w.costs[""] += w.meter.touched
			}
		}
	}
	for name, job := range map[string]func(w *world){
		"restore a removed directory":       restoreRemoved(math.MaxInt),
		"restore an almost empty directory": restoreRemoved(200),
		"release reservations from the end": func(w *world) {
			ino := w.create("f")
			w.batch(w.n, func(i int) fsm.Body { return reserveRange(ino, uint64(i)*10, 5) })
			for i := w.n - 10; i >= 0; i -= 10 {
				w.must("", Punch{Ino: ino, Off: uint64(i) * 10, Len: 100})
				w.costs[""] += w.meter.touched
			}
		},
	} {
		small, large := newMetered(t, 400), newMetered(t, 1600)
		job(small)
		job(large)
		if a, b := small.costs[""], large.costs[""]; b > 6*a {
			t.Errorf("%s: %d records touched with n = %d, and %d with n = %d", name, a, small.n, b, large.n)
		}
	}
}
