package volume

import (
	"context"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A treeCopy is all that a client can see of a tree, by path.
type treeCopy map[string]fileCopy

type fileCopy struct {
	attr    cluster.Attr
	content string // describes the data, link target and extended attributes
}

func (e *dataEnv) copyTree(v View, top cluster.Ino) treeCopy {
	tree, reader := treeCopy{}, &dataEnv{t: e.t, view: v, packs: e.packs}
	var walk func(at string, ino cluster.Ino)
	walk = func(at string, ino cluster.Ino) {
		f := fileCopy{attr: reader.attrOf(ino)}
		f.content, _ = v.Readlink(ino)
		if f.attr.Type == cluster.TypeRegular {
			f.content = fmt.Sprintf("%08x", crc32.ChecksumIEEE(reader.read(ino)))
		}
		names, _ := v.Xattrs(ino)
		for _, name := range slices.Sorted(slices.Values(names)) {
			val, err := v.Xattr(ino, name)
			f.content += fmt.Sprintf(" %q=%x,%v", name, val, err)
		}
		if _, twice := tree[at]; twice {
			e.t.Fatalf("%s is listed twice", at)
		}
		tree[at] = f
		v.ReadDir(ino, 0, func(d *Dirent) bool {
			if found, _ := v.Lookup(ino, d.Name); found != *d {
				e.t.Fatalf("lookup finds %+v, want %+v", found, *d)
			}
			walk(path.Join(at, d.Name), d.Ino)
			return true
		})
	}
	walk(".", top)
	return tree
}

// restorable returns what a restore must reproduce. Inodes are numbered by their first
// path, which shows hard links.
func (c treeCopy) restorable() treeCopy {
	out, numbers := treeCopy{}, map[cluster.Ino]cluster.Ino{}
	for i, at := range slices.Sorted(maps.Keys(c)) {
		f := c[at]
		a := &f.attr
		if numbers[a.Ino] == 0 {
			numbers[a.Ino] = cluster.Ino(i + 1)
		}
		a.Ino, a.Parent, a.Nlink, a.Ctime, a.Btime, a.Change, a.Seal = numbers[a.Ino], 0, 0, 0, 0, 0, 0
		out[at] = f
	}
	return out
}

func (e *dataEnv) sameTree(what string, got, want treeCopy) {
	e.t.Helper()
	for _, tree := range []treeCopy{got, want} {
		for at := range tree {
			if got[at] != want[at] {
				e.t.Fatalf("%s: %q:\n got %+v\nwant %+v", what, at, got[at], want[at])
			}
		}
	}
}

// A snapshotModel keeps a full copy of the live tree for each snapshot. The other model
// tests verify the live tree.
type snapshotModel struct {
	*dataEnv
	rnd    *rand.Rand
	set    ReplicaSet
	copies map[SnapshotID]treeCopy
}

var modelNames = []string{"a", "b", "c", "d", "e", "a\xff\xff\xff\xff", "a\xff\xff\xff\xff\x01"}

func oneOf[T any](rnd *rand.Rand, list []T) (x T) {
	if len(list) > 0 {
		x = list[rnd.IntN(len(list))]
	}
	return x
}

func (m *snapshotModel) inode(v View, typ cluster.FileType) cluster.Ino {
	var inos []cluster.Ino
	for a := range v.Inodes {
		if a.Nlink > 0 && (typ == 0 || a.Type == typ) {
			inos = append(inos, a.Ino)
		}
	}
	return oneOf(m.rnd, inos)
}

// command returns a random command of a client or background job. It may be one that fails.
func (m *snapshotModel) command() fsm.Body {
	file := func() cluster.Ino { return m.inode(m.view, cluster.TypeRegular) }
	dir := func() cluster.Ino { return m.inode(m.view, cluster.TypeDirectory) }
	name, off, n := oneOf(m.rnd, modelNames), m.rnd.Uint64N(12)*100, 50+m.rnd.Uint32N(6)*50
	switch m.rnd.IntN(24) {
	case 0, 1, 2:
		typ := oneOf(m.rnd, []cluster.FileType{cluster.TypeRegular, cluster.TypeRegular, cluster.TypeRegular, cluster.TypeDirectory, cluster.TypeSymlink})
		return Create{Dir: dir(), Name: name, Type: typ, Gen: n, Target: name, Attr: cluster.SetAttr{Mask: cluster.SetSize | cluster.SetUID, UID: n}}
	case 3:
		return Link{Ino: file(), Dir: dir(), Name: name}
	case 4, 5:
		return Remove{Dir: dir(), Name: name}
	case 6:
		return Rename{FromDir: dir(), FromName: name, ToDir: dir(), ToName: oneOf(m.rnd, modelNames)}
	case 7:
		return SetAttr{Ino: file(), Attr: cluster.SetAttr{Mask: cluster.SetSize | cluster.SetMode, Size: off, Mode: n}}
	case 8, 9:
		return SetXattr{Ino: m.inode(m.view, 0), Name: name, Value: appendStamp(nil, SnapshotID(n))[:m.rnd.IntN(2)*stampLen]}
	case 10:
		return RemoveXattr{Ino: m.inode(m.view, 0), Name: name}
	case 11:
		return Punch{Ino: file(), Off: off, Len: uint64(n)}
	case 12:
		return Clone{Src: file(), Dst: file(), DstOff: off / 4}
	case 13:
		return Touch{Inos: []cluster.Ino{file()}, Atime: cluster.Time(m.index)}
	case 14:
		m.releaseAll()
		return Reap{Max: 3}
	case 15:
		p := m.packing("a", m.set, 16<<10)
		p.all(n, file(), file())
		m.know(p.blob, p.bytes)
		return p.c
	case 16:
		b, _ := m.view.Blob(cluster.MakeBlobID(m.writers["a"].id, m.rnd.Uint32N(m.writers["a"].counter+1)))
		return Recode{Blob: b.ID, From: b.Stored, To: m.blob("a", m.set, b.Len)}
	case 22, 23:
		return emptying(file())
	case 17, 18:
		return CommitExtents{Ino: file(), Extents: []NewExtent{inline(off, page(byte(m.index), int(n)))}}
	}
	c := commitOf(file(), m.blob("a", m.set, n))
	c.Extents[0].Off = off
	if m.rnd.IntN(8) == 0 {
		c.Extents = append(c.Extents, NewExtent{}) // rolls the first extent back
	}
	return c
}

func (m *snapshotModel) mutate() {
	c := m.command()
	if _, err := m.apply("a", c); err == cluster.EINTERNAL {
		m.t.Fatalf("%T%+v: %v", c, c, err)
	}
}

// racingReader changes the volume between the reads of a snapshot view.
type racingReader struct {
	fsm.Reader
	race func()
}

func (r racingReader) Ascend(lower, upper []byte, fn func(key, val []byte) bool) {
	r.race()
	r.Reader.Ascend(lower, upper, fn)
}

func (m *snapshotModel) step() {
	id := oneOf(m.rnd, slices.Sorted(maps.Keys(m.copies)))
	switch k := m.rnd.IntN(60); {
	case k < 5:
		live := m.copyTree(m.view, cluster.RootIno)
		m.copies[m.snapshot(fmt.Sprint(m.index))] = live
	case k >= 14 || id == 0:
		m.mutate()
	case k < 8:
		m.must("", DeleteSnapshot{ID: id})
		delete(m.copies, id)
	case k < 10:
		m.must("", SweepSnapshot{ID: oneOf(m.rnd, m.view.DeletingSnapshots()).ID})
		m.check()
	case k == 10:
		m.verifyDiff(id, oneOf(m.rnd, append(slices.Sorted(maps.Keys(m.copies)), 0)))
	case k == 11:
		source, name := m.inode(m.at(id).View, 0), fmt.Sprint("r", m.index)
		m.beginRestore(id, source, name)
		m.finishSnapshotSteps()
		m.sameTree("restore", m.copyTree(m.view, m.named(name)).restorable(), m.copyTree(m.at(id).View, source).restorable())
	default:
		v, _ := View{racingReader{m.view.Reader, func() {
			if m.rnd.IntN(16) == 0 {
				m.mutate()
			}
		}}}.At(id)
		m.sameTree("snapshot under writes", m.copyTree(v.View, cluster.RootIno), m.copies[id])
	}
}

func (m *snapshotModel) verifyDiff(from, to SnapshotID) {
	sides := [2]treeCopy{m.copies[from], m.copies[to]}
	if to == 0 {
		sides[1] = m.copyTree(m.view, cluster.RootIno)
	}
	pairs := map[string][2]fileCopy{}
	for i, tree := range sides {
		for at, f := range tree {
			f.attr.Atime = 0
			for _, key := range []string{at, fmt.Sprint("#", f.attr.Ino)} {
				pair := pairs[key]
				pair[i] = f
				pairs[key] = pair
			}
		}
	}
	var got, want []string
	for key, pair := range pairs {
		if pair[0] != pair[1] {
			want = append(want, fmt.Sprintln(key, pair[0].attr.Change, pair[1].attr.Change))
		}
	}
	add := func(key string, c *Change) error {
		got = append(got, fmt.Sprintln(key, c.From.Change, c.To.Change))
		return nil
	}
	d, err := m.view.Diff(from, to)
	if err == nil {
		err = d.Paths(context.Background(), cluster.RootIno, cluster.RootIno, add)
	}
	if err == nil && !slices.Equal(pathsInPages(d), got) {
		m.t.Fatalf("diff of %d and %d in pages:\n%s\nwant\n%s", from, to, pathsInPages(d), got)
	}
	for next, more := cluster.Ino(0), err == nil; more; more = err == cluster.EAGAIN { // resumes after each inode
		err = d.Inodes(context.Background(), next, func(c *Change) error {
			next = max(c.From.Ino, c.To.Ino) + 1
			_ = add(fmt.Sprint("#", next-1), c)
			return cluster.EAGAIN
		})
	}
	slices.Sort(got)
	slices.Sort(want)
	if err != nil || !slices.Equal(got, want) {
		m.t.Fatalf("diff of %d and %d: %v\n%swant\n%s", from, to, err, strings.Join(got, ""), strings.Join(want, ""))
	}
}

// pathsInPages lists the changed paths, and resumes after every third.
func pathsInPages(d *Diff) (lines []string) {
	var at DiffPosition
	for err := error(cluster.EAGAIN); err == cluster.EAGAIN; {
		end := len(lines) + 3
		at, err = d.PathsFrom(context.Background(), cluster.RootIno, cluster.RootIno, at, func(path string, c *Change) error {
			if len(lines) == end {
				return cluster.EAGAIN
			}
			lines = append(lines, fmt.Sprintln(path, c.From.Change, c.To.Change))
			return nil
		})
	}
	return lines
}

func TestSnapshotModel(t *testing.T) {
	testtier.Mutation(t)
	first := testtier.Seed(t)
	for seed := first; seed < first+testtier.Pick[uint64](2, 100); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			if seed%2 == 0 {
				withHash(t, func(name []byte) uint64 { return uint64(crc32.ChecksumIEEE(name[1:])) << 8 })
			}
			e, set := newSnapshotEnv(t)
			if seed%2 == 1 { // every emptied file begins a new epoch
				lowerLimit(t, maxTruncate, 0)
				e.must("", StepAudit{})
			}
			m := snapshotModel{e, rand.New(rand.NewPCG(seed, 0)), set, map[SnapshotID]treeCopy{}}
			for range 250 {
				m.step()
			}
			for len(m.copies) > 0 {
				e.check()
				for id, want := range m.copies {
					e.sameTree(fmt.Sprint("snapshot ", id), e.copyTree(e.at(id).View, cluster.RootIno), want)
				}
				for range 1 + len(m.copies)/2 {
					id := oneOf(m.rnd, slices.Sorted(maps.Keys(m.copies)))
					e.dropSnapshot(id)
					delete(m.copies, id)
				}
			}
			e.finishSnapshotSteps()
			e.check()
			if got := e.view.SnapshotSpace(); got != (SnapshotSpace{}) {
				t.Errorf("without snapshots they hold %+v", got)
			}
			twin := newMachine(t, New(), 4<<20)
			defer twin.Close()
			if twin.Apply(e.log); fsm.StateHash(twin.Reader()) != fsm.StateHash(e.m.Reader()) {
				t.Error("the state depends on how the log is cut into batches")
			}
		})
	}
}
