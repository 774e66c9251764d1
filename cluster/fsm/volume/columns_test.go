package volume

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/readlease"
)

// records are the keys and values of a volume, without those of the engine.
type records map[string]string

func readRecords(r fsm.Reader) records {
	all := records{}
	r.Ascend([]byte{0}, []byte{0xff}, func(key, val []byte) bool {
		if knownPrefixes[key[0]] {
			all[string(key)] = string(val)
		}
		return true
	})
	return all
}

// count returns the number of records whose keys satisfy match.
func (r records) count(match func(key string) bool) (n int) {
	for key := range r {
		if match(key) {
			n++
		}
	}
	return n
}

// changedKeys returns the keys that were added, changed or deleted on the way from r to after.
func (r records) changedKeys(after records) (keys []string) {
	both := maps.Clone(r)
	maps.Copy(both, after)
	for key := range both {
		old, existed := r[key]
		val, exists := after[key]
		if existed != exists || old != val {
			keys = append(keys, key)
		}
	}
	return keys
}

// A columnChecker compares the effect of commands with their rows in the table.
type columnChecker struct {
	t         *testing.T
	effective map[fsm.Kind]bool // the kinds of which a command has changed a record
}

// watch is called before a command is applied. The function that it returns is called afterwards,
// if the command has succeeded.
func (c *columnChecker) watch(tx *fsm.Tx, kind fsm.Kind, body []byte) func() {
	v, r := View{tx}, commands[kind]
	before, usage, snapshots := readRecords(tx), v.Usage(), v.Snapshots()
	declared, charged := r.growth(v, body), r.charged(v, body)
	_, chargedExists := v.Inode(charged)
	record, _ := loadRecord(tx)
	inos, names, scoped := resolvedScope(v, r.scope, body)
	return func() {
		after := readRecords(tx)
		if len(before.changedKeys(after)) > 0 {
			c.effective[kind] = true
		}
		c.checkGrowth(kind, declared, before, after)
		if scoped {
			c.checkNames(kind, names, before, after)
			c.checkScope(kind, inos, record.NextIno, before, after)
			if !slices.Equal(snapshots, v.Snapshots()) {
				c.t.Errorf("kind %d has a scope, but changed the list of snapshots", kind)
			}
		}
		now := v.Usage()
		// The first RemoveTree creates the hidden directory of removals, which no quota counts.
		if grew := now.Bytes > usage.Bytes || now.Inodes > usage.Inodes; grew && !chargedExists && kind != KindRemoveTree {
			c.t.Errorf("kind %d raised the usage from %v to %v, but is charged to inode %d", kind, usage, now, charged)
		}
	}
}

// resolvedScope returns the scope of a command as the holder of a read lease finds it.
func resolvedScope(v View, column scopeFunc, body []byte) (inos []uint64, names []readlease.Name, scoped bool) {
	var e readlease.Effect
	scoped = column(&e, body)
	for _, n := range e.Names {
		if n.Reaches() {
			ino, ok := v.Resolve(n)
			e.Keys, scoped = append(e.Keys, ino), scoped && ok
		}
	}
	return e.Keys, e.Names, scoped
}

// checkNames checks that a scoped command has listed each name that it has changed, and has moved no directory.
func (c *columnChecker) checkNames(kind fsm.Kind, names []readlease.Name, before, after records) {
	for _, key := range before.changedKeys(after) {
		switch old, val := []byte(before[key]), []byte(after[key]); key[0] {
		case prefixInode:
			a, _ := decodeInode(old)
			b, _ := decodeInode(val)
			if a.Ino == b.Ino && a.Parent != b.Parent {
				c.t.Errorf("kind %d has a scope, but moved directory %d", kind, a.Ino)
			}
		case prefixDirent:
			dir, _, _ := parseDirentKey([]byte(key))
			for _, entry := range [][]byte{old, val} {
				h, _ := decodeSlot(entry)
				isEntry := func(n readlease.Name) bool { return n.Dir == uint64(dir) && n.Text == string(h.name) }
				if h.ino != 0 && !slices.ContainsFunc(names, isEntry) {
					c.t.Errorf("kind %d lists the names %v, but changed %q in directory %d", kind, names, h.name, dir)
				}
			}
		}
	}
}

func (c *columnChecker) checkGrowth(kind fsm.Kind, declared growth, before, after records) {
	var counts func(key string) bool
	switch declared {
	case growthNone:
		counts = func(key string) bool { return !keepsOldVersion(key) }
	case growthExempt:
		counts = func(key string) bool { return key[0] == prefixDirent || key[0] == prefixXattr }
	default:
		return
	}
	added := after.count(counts) - before.count(counts)
	if kind == KindRemoveTree {
		added-- // the record of the removal is an extended attribute of a hidden directory
	}
	if added > 0 {
		c.t.Errorf("kind %d declares growth %d, but added %d records", kind, declared, added)
	}
}

// keepsOldVersion reports whether a key holds an old version for a snapshot, or is in their index.
func keepsOldVersion(key string) bool {
	return key[0] == prefixHistory || key[0] == prefixSnapshot && key[1] == snapshotDeaths
}

// outsideScopes has the prefixes of the records that a scoped command may change for any inode.
// They hold totals, the places of blobs, layouts, the queues and records of jobs, and old versions.
var outsideScopes = []byte{
	prefixUsage, prefixBlob, prefixSetBlob, prefixGarbage, prefixOwner, prefixRemote, prefixLayout, prefixSetSize, prefixClosedSet, prefixStranded,
	prefixMark, prefixWindow, prefixThin, prefixToCode, prefixAudit, prefixJob, prefixJobNote, prefixDeletion, prefixHistory, prefixSnapshot,
}

// checkScope checks the changes of a command with the scope inos. The inodes from firstNew on did not exist before it.
func (c *columnChecker) checkScope(kind fsm.Kind, inos []uint64, firstNew cluster.Ino, before, after records) {
	for _, key := range before.changedKeys(after) {
		old, val := before[key], after[key]
		ino, ofFile := fileOfKey([]byte(key))
		switch {
		case slices.Contains(outsideScopes, key[0]), ofFile && ino >= firstNew:
		case key[0] == prefixVolume && kind&^byteNames == KindCreate: // it has the next inode number
		case key[0] == prefixVolume && kind == KindTransferBlobs: // it has the next id of a set
		case key[0] == prefixLock && ino == 0: // the index by client
		case key[0] == prefixState && ino == 0: // the index by client, and the count that follows the states
		case key[0] == prefixState && kind&^byteNames == KindCreate && !deniesAccess(key, old) && !deniesAccess(key, val):
		case !ofFile || !slices.Contains(inos, uint64(ino)):
			c.t.Errorf("kind %d has the scope %v, but changed the record %q", kind, inos, key)
		case changesRights(key, old, val) && !slices.Contains(inos, RightsScope):
			c.t.Errorf("kind %d has the scope %v, but changed rights in the record %q", kind, inos, key)
		}
	}
}

// fileOfKey returns the inode that a record belongs to, if it belongs to one.
func fileOfKey(key []byte) (cluster.Ino, bool) {
	switch key[0] {
	case prefixInode, prefixExtent, prefixDirent, prefixState, prefixParent, prefixLock, prefixXattr:
		return cluster.Ino(binary.BigEndian.Uint64(key[1:])), true
	case prefixUnlinked:
		_, ino, ok := parseUnlinkedKey(key)
		return ino, ok
	}
	return 0, false
}

func deniesAccess(key, val string) bool {
	_, s, ok := decodeStored([]byte(key), []byte(val))
	return ok && s.Deny != 0
}

// changesRights reports whether a change of a record from old to val changes who can use its inode.
func changesRights(key, old, val string) bool {
	switch key[0] {
	case prefixState:
		return deniesAccess(key, old) || deniesAccess(key, val)
	case prefixInode:
		a, _ := decodeInode([]byte(old))
		b, _ := decodeInode([]byte(val))
		relinked := a.Nlink != b.Nlink && a.Type != cluster.TypeDirectory
		return relinked || a.UID != b.UID || a.GID != b.GID || a.ACL != b.ACL || (a.Mode^b.Mode)&0o1777 != 0
	}
	return false
}

// TestColumnsMatchBehavior runs the commands of boundedCases in a small world, and compares the
// records before and after each one. A command must add no more than its growth allows, change no
// file outside of its scope, and have a charged inode if it raises the usage. Each kind must change
// a record at least once, so that none passes by doing nothing.
func TestColumnsMatchBehavior(t *testing.T) {
	checker := &columnChecker{t: t, effective: map[fsm.Kind]bool{}}
	w := newWorld(t, 200)
	w.checker = checker
	for _, measure := range boundedCases {
		measure(w)
	}
	w = newMetered(t, 0)
	w.checker = checker
	w.runSmallCases()
	// Format and BeginTraces do nothing after this volume's Format, and RecallDelegations only emits an event.
	for _, kind := range []fsm.Kind{KindFormat, KindBeginTraces, KindRecallDelegations} {
		checker.effective[kind] = true
	}
	for kind, r := range commands {
		if r.handler.apply != nil && !checker.effective[fsm.Kind(kind)] {
			t.Errorf("no command of kind %d changed a record: add one to runSmallCases", kind)
		}
	}
}

// runSmallCases runs the commands that have no effect in boundedCases.
func (w *world) runSmallCases() {
	file := w.create("file")
	w.run("", SetClass{Ino: file, Class: coldClass})
	b := w.blob("a", w.set, 100)
	w.run("", commitOf(file, b))
	w.try("", DequeueCold{[]Mark{{file, w.index}}})
	w.count(w.set.ID)
	w.finishBlobs()
	closed := w.transfer(TransferBlobs{From: w.set.ID}).To
	offload := w.offloadOf("a", b.ID)
	w.run("", offload)
	w.run("", Punch{Ino: file, Len: 100})
	w.writers["a"].low = w.writers["a"].counter + 1
	w.must("a", ReleaseUnlinked{}) // records the low-water mark
	w.run("", Collected{Set: closed, Blobs: []cluster.BlobID{b.ID}})
	w.run("", DropSets{Sets: []cluster.ReplicaSetID{closed}})
	w.run("", ObjectsDeleted{Remote: offload.Object.Remote, Blobs: []cluster.BlobID{offload.To}})

	w.run("", SetAttr{Ino: file, Attr: cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o640}})
	w.run("", Punch{Ino: file, Len: 10, Extend: true})
	w.run("", Create{Dir: cluster.RootIno, Name: "file", Type: cluster.TypeRegular, Gen: 1, Attr: cluster.SetAttr{Mask: cluster.SetSize}})
	other := w.add(cluster.RootIno, "other", cluster.TypeDirectory)
	w.add(cluster.RootIno, "tree", cluster.TypeDirectory)
	w.create("replaced")
	w.run("", Link{Ino: file, Dir: other, Name: "link"})
	w.run("", Rename{FromDir: other, FromName: "link", ToDir: cluster.RootIno, ToName: "replaced"})
	w.run("", Rename{FromDir: cluster.RootIno, FromName: "tree", ToDir: other, ToName: "tree"})
	w.run("", Remove{Dir: other, Name: "tree"})
	w.run("", Remove{Dir: cluster.RootIno, Name: "replaced"})
	reopen := worldState(1)
	w.run("", Create{Dir: cluster.RootIno, Name: "file", Type: cluster.TypeRegular, Gen: 1, Open: &reopen})
	w.run("", DropStates{Refs: []StateRef{{Ino: file, Other: reopen.Other}}})

	w.run("", PutState{Ino: file, State: worldState(0)})
	w.run("", GrantLayout{Ino: file, Client: worldClient})
	w.run("", FenceLayouts{Ino: file, Client: worldClient, End: 1})
	w.run("", FenceLayouts{Ino: file, Client: worldClient, End: math.MaxUint64})
	w.run("", ListMigrants{Add: []Migrant{{MigrantID(1), worldClient}}})
	w.run("", TransferClients{Transfers: []Transfer{{worldClient, MigrantID(1)}}})
	w.run("", ClaimStates{Ino: file, Migrant: MigrantID(1), Client: worldClient, States: []StateID{worldState(0).Other}})
	w.run("", SkipIDs{Inodes: 1000})

	pass := ImportPass{Fence: w.fence("import"), Root: w.add(cluster.RootIno, "import", cluster.TypeDirectory), Number: 1}
	w.run("", ImportObjects{ImportPass: pass, Remote: 1, Gen: 1, Objects: []ImportedObject{{Path: "object", ETag: "e", Size: 1}}})
	object, _ := w.view.Lookup(pass.Root, "object")
	var sums []BlobSums
	w.view.Extents(object.Ino, 0, 1, func(e *Extent) bool {
		sums = append(sums, BlobSums{Blob: e.Blob, Sums: []uint32{1}})
		return true
	})
	w.run("", RecordSums{Blobs: sums})
	pass.Number++
	w.run("", PruneImport{ImportPass: pass, Paths: []string{"object"}})
}

// TestChargedInode checks which inode each command that a quota can refuse is charged to, also
// inside an IfUnchanged and through a pointer.
func TestChargedInode(t *testing.T) {
	w := newMetered(t, 0)
	dir, file := w.add(cluster.RootIno, "dir", cluster.TypeDirectory), w.create("file")
	restore := w.runForID(BeginRestore{Snapshot: w.snapshot("s"), Source: file, Dir: dir, Name: "copy"})
	for want, bodies := range map[cluster.Ino][]fsm.Body{
		0:               {Remove{Dir: dir}, IfUnchanged{Ino: file, Command: Remove{Dir: dir}}, &fsm.OpenWriter{}},
		cluster.RootIno: {StageUpdates{}, StepMirror{}},
		dir: {
			Create{Dir: dir},
			Create{Dir: dir, Name: "\xff"},
			Link{Ino: file, Dir: dir},
			Rename{FromDir: 9, ToDir: dir},
			Extract{Dir: dir, Update: Update{UpdateKey: UpdateKey{Ino: 9, Kind: UpdateInode}}},
			ImportObjects{Root: dir},
			Migrate{Dir: dir},
			ExtractFiles{Files: make([]MigrationStep, 1), Dirs: []cluster.Ino{dir}},
			BeginRestore{Source: file, Dir: dir},
			AdvanceRestore{ID: restore},
			StepRestore{ID: restore},
		},
		file: {
			SetAttr{Ino: file},
			CommitExtents{Ino: file},
			Punch{Ino: file},
			Clone{Src: 9, Dst: file},
			Extract{Update: Update{UpdateKey: UpdateKey{Ino: file, Kind: UpdateInode}}},
			IfUnchanged{Command: Clone{Src: 9, Dst: file}},
			&IfUnchanged{Command: &Clone{Src: 9, Dst: file}},
		},
	} {
		for _, b := range bodies {
			if got := w.view.ChargedInode(b); got != want {
				t.Errorf("%T%+[1]v is charged to inode %d, want %d", b, got, want)
			}
		}
	}
}
