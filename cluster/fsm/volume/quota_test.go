package volume

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

type quotaEnv struct{ *dataEnv }

func newQuotaEnv(t *testing.T) quotaEnv {
	e := quotaEnv{newData(t)}
	e.open("w", "a")
	t.Cleanup(e.close)
	return e
}

func (e quotaEnv) add(dir cluster.Ino, name string, kind cluster.FileType) cluster.Ino {
	e.t.Helper()
	r, _ := DecodeCreateResult(e.must("w", Create{Dir: dir, Name: name, Type: kind, Gen: 1}))
	return r.Attr.Ino
}

func (e quotaEnv) expect(want cluster.Errno, b fsm.Body) {
	e.t.Helper()
	if _, err := e.apply("w", b); !errors.Is(err, want.Err()) {
		e.t.Fatalf("%T%+v: got %v, want %v", b, b, err, want)
	}
	e.check()
}

func (e quotaEnv) count() {
	for e.view.Uncounted() > 0 {
		e.must("w", CountQuotas{})
	}
}

func (e quotaEnv) wantUsed(t QuotaTarget, want Usage) {
	e.t.Helper()
	if got := e.view.Quota(t).Used; got != want {
		e.t.Fatalf("usage of %v: got %+v, want %+v", t, got, want)
	}
}

func treeAt(dir cluster.Ino) QuotaTarget { return QuotaTarget{QuotaTree, uint64(dir)} }

func writeZeros(ino cluster.Ino, off, n uint64) CommitExtents {
	return CommitExtents{Ino: ino, Extents: []NewExtent{inline(off, make([]byte, n))}}
}

func reserveRange(ino cluster.Ino, off, n uint64) Punch {
	return Punch{Ino: ino, Off: off, Len: n, Extend: true, Reserve: true, Capacity: math.MaxUint64}
}

func TestQuotaLimits(t *testing.T) {
	e := newQuotaEnv(t)
	homes, outside := e.add(1, "homes", cluster.TypeDirectory), e.create("outside")
	e.must("w", writeZeros(outside, 0, 60))
	e.must("w", SetQuota{treeAt(homes), Limits{Hard: Usage{Bytes: 150}}})
	e.must("w", SetQuota{QuotaTarget{QuotaEachChild, uint64(homes)}, Limits{Hard: Usage{100, 2}, Soft: Usage{Bytes: 70}}})
	a, b := e.add(homes, "a", cluster.TypeDirectory), e.add(homes, "b", cluster.TypeDirectory)
	f, g := e.add(a, "f", cluster.TypeRegular), e.add(b, "g", cluster.TypeRegular)
	e.expect(cluster.EDQUOT, Create{Dir: a, Name: "x", Type: cluster.TypeFIFO, Gen: 1})
	e.expect(cluster.EDQUOT, writeZeros(f, 0, 101))
	e.expect(cluster.OK, writeZeros(f, 0, 80))
	e.expect(cluster.OK, reserveRange(f, 0, 100))
	if n := len(slices.DeleteFunc(e.events, func(x fsm.Event) bool { _, ok := x.(EventSoftLimit); return !ok })); n != 1 {
		t.Errorf("got %d soft limit events, want 1", n)
	}

	// The outer tree has 50 bytes left.
	replace := Rename{FromDir: 1, FromName: "outside", ToDir: b, ToName: "g"}
	for _, grow := range []fsm.Body{writeZeros(g, 0, 51), reserveRange(g, 0, 51), Clone{Src: outside, Dst: g}, replace} {
		e.expect(cluster.EDQUOT, grow)
	}
	e.expect(cluster.EXDEV, Link{Ino: f, Dir: b, Name: "x"})
	e.expect(cluster.EXDEV, Link{Ino: outside, Dir: b, Name: "x"})
	e.expect(cluster.EXDEV, Rename{FromDir: homes, FromName: "a", ToDir: 1, ToName: "a"})

	// Above the limit, whatever does not add usage still works.
	e.must("w", SetQuota{treeAt(homes), Limits{Hard: Usage{60, 1}}})
	e.expect(cluster.OK, writeZeros(f, 0, 100))
	e.expect(cluster.OK, Link{Ino: f, Dir: a, Name: "link"})
	e.expect(cluster.EXDEV, Rename{FromDir: a, FromName: "link", ToDir: 1, ToName: "x"})
	e.expect(cluster.OK, Rename{FromDir: homes, FromName: "a", ToDir: homes, ToName: "c"})
	if got := e.view.DirPaths([]cluster.Ino{a, b})[a]; got != "/homes/c" {
		t.Errorf("got path %q, want /homes/c", got)
	}
	e.expect(cluster.OK, Remove{Dir: a, Name: "link"})
	e.expect(cluster.OK, Remove{Dir: a, Name: "f"})
	e.wantUsed(treeAt(homes), Usage{0, 4})
	e.expect(cluster.OK, Remove{Dir: homes, Name: "c"})
	e.expect(cluster.EDQUOT, writeZeros(f, 100, 1)) // deleted, but open
	e.must("w", SetQuota{treeAt(homes), Limits{Hard: Usage{60, 3}}})
	e.expect(cluster.OK, replace)

	for kind, mask := range map[QuotaKind]cluster.SetMask{QuotaUser: cluster.SetUID, QuotaGroup: cluster.SetGID} {
		e.must("w", SetQuota{QuotaTarget{kind, 7}, Limits{Hard: Usage{Bytes: 59}}})
		e.expect(cluster.EDQUOT, SetAttr{Ino: outside, Attr: cluster.SetAttr{Mask: mask, UID: 7, GID: 7}})
	}
	e.expect(cluster.ENOTDIR, SetQuota{Target: treeAt(outside)})
	e.expect(cluster.EINVAL, SetQuota{Target: QuotaTarget{9, 1}})
}

func TestQuotaChargesRestoreButNotSnapshot(t *testing.T) {
	e := newQuotaEnv(t)
	f := e.create("f")
	e.must("w", writeZeros(f, 0, 60))
	e.must("w", reserveRange(f, 0, 80))
	e.must("w", CreateSnapshot{Name: "s"})
	e.must("w", SetQuota{treeAt(1), Limits{Hard: Usage{Bytes: 100}}})
	e.count()
	e.must("w", Remove{Dir: 1, Name: "f"})
	e.wantUsed(treeAt(1), Usage{0, 1})
	for _, want := range []cluster.Errno{cluster.OK, cluster.EDQUOT} {
		e.must("w", BeginRestore{Snapshot: 1, Source: f, Dir: 1, Name: want.Error()})
		id := e.index
		e.expect(cluster.OK, AdvanceRestore{ID: id})
		if r, _ := e.view.Restore(id); r.Errno != want {
			t.Fatalf("restore: got %v, want %v", r.Errno, want)
		}
	}
	e.wantUsed(treeAt(1), Usage{60, 3}) // with the empty, partial copy
}

func TestReserveInSteps(t *testing.T) {
	e := newQuotaEnv(t)
	f := e.create("f")
	const size = 2 * (MaxPunch + 10)
	fill := CommitExtents{Ino: f}
	for off := uint64(0); off < size; off += 2 {
		fill.Extents = append(fill.Extents, inline(off, []byte{1}))
	}
	e.must("w", fill)
	e.expect(cluster.ENOSPC, reserveRange(f, 0, cluster.MaxFileSize))
	first := e.attr("w", reserveRange(f, 0, size))
	if last := e.attr("w", reserveRange(f, 0, first.Done)); !first.More || last.More || last.Attr.Used != size {
		t.Fatalf("got %+v and %+v, want two steps to %d bytes", first, last, size)
	}
}

func TestPunchCountsReservations(t *testing.T) {
	testtier.FullOnly(t)
	const n = MaxPunch + 10
	for _, reserve := range []bool{false, true} {
		e, _ := newSnapshotEnv(t)
		f := e.create("f")
		for i := range uint64(n) {
			e.must("a", reserveRange(f, 4*i, 3))
		}
		c, want := Punch{Ino: f, Len: 4 * n}, uint64(0)
		if reserve {
			c, want = reserveRange(f, 0, 4*n), 4*n
		}
		c.CountReserved = true
		first := e.attr("a", c)
		if c.Len = first.Done; !first.More {
			t.Fatalf("%+v took one step", c)
		}
		if last := e.attr("a", c); last.More || last.Attr.Used != want {
			t.Errorf("got %+v, want %d bytes after two steps", last, want)
		}
		e.check()
	}
}

func TestCheckRecountsQuotas(t *testing.T) {
	e := newQuotaEnv(t)
	e.must("w", SetQuota{Target: treeAt(1)})
	e.must("w", reserveRange(e.create("f"), 0, 9))
	for _, kind := range []uint8{uint8(QuotaTree), uint8(QuotaUser), usageReservation, usageReserved} {
		if Check(View{withoutUsage{e.view.Reader, kind}}, func(Problem) {}).Problems == 0 {
			t.Errorf("the loss of records of kind %d is not reported", kind)
		}
	}
}

// withoutUsage hides one kind of usage records from Ascend.
type withoutUsage struct {
	fsm.Reader
	kind uint8
}

func (r withoutUsage) Ascend(lower, upper []byte, fn func(key, val []byte) bool) {
	r.Reader.Ascend(lower, upper, func(key, val []byte) bool { return key[0] == prefixUsage && key[1] == r.kind || fn(key, val) })
}

func TestQuotaNesting(t *testing.T) {
	e := newQuotaEnv(t)
	dirs := []cluster.Ino{cluster.RootIno}
	for i := range 4 {
		dirs = append(dirs, e.add(dirs[i], "d", cluster.TypeDirectory))
	}
	beside := e.add(cluster.RootIno, "beside", cluster.TypeDirectory)
	eachChild := func(dir cluster.Ino) QuotaTarget { return QuotaTarget{QuotaEachChild, uint64(dir)} }
	limits := Limits{Hard: Usage{Bytes: 100}}
	e.must("w", SetQuota{treeAt(dirs[1]), limits})
	e.must("w", SetQuota{eachChild(dirs[3]), limits})
	e.count()
	for _, c := range []struct {
		name    string
		target  QuotaTarget
		nesting int // the lowest limit that allows it
	}{
		{"a change of limits", treeAt(dirs[3]), 0},
		{"a change of each-child limits", eachChild(dirs[3]), 0},
		{"another branch", treeAt(beside), 1},
		{"each-child in another branch", eachChild(beside), 2},
		{"each-child in an existing tree", eachChild(dirs[1]), 2},
		{"the innermost tree", treeAt(dirs[4]), 3},
		{"a tree between two", treeAt(dirs[2]), 4},
		{"a user's quota, which needs a tree at the root", QuotaTarget{QuotaUser, 5}, 4},
	} {
		for limit := range 6 {
			if got := e.view.QuotasNestBeyond(c.target, limit); got != (limit < c.nesting) {
				t.Errorf("%s: got %v for the limit %d, but it nests %d quotas", c.name, got, limit, c.nesting)
			}
		}
	}
}

func annotate(ino cluster.Ino, name string, size int) SetXattr {
	return SetXattr{Ino: ino, Name: name, Value: make([]byte, size-len(name)-1)}
}

// TestQuotaCountsMetadata follows the counters through the upgrade, with a user who is thereby over a quota.
func TestQuotaCountsMetadata(t *testing.T) {
	e := newQuotaEnv(t)
	user := QuotaTarget{QuotaUser, 0}
	e.must("w", SetQuota{user, Limits{Hard: Usage{Bytes: 1000}}})
	e.count()
	for i := range countStep.value() { // so that the first step does not reach the others
		e.add(1, fmt.Sprint(i), cluster.TypeFIFO)
	}
	files := map[string]cluster.Ino{}
	for _, name := range []string{"removed", "shrunk", "renamed", "idle"} {
		files[name] = e.add(1, name, cluster.TypeRegular)
		e.must("w", annotate(files[name], "a", 2000))
		e.must("w", annotate(files[name], "b", 100))
	}
	want := func(bytes uint64) {
		t.Helper()
		if got := e.view.Quota(user).Used.Bytes; got != bytes {
			t.Fatalf("the user is charged %d bytes, want %d", got, bytes)
		}
	}
	want(0)
	e.expect(cluster.OK, CountMetadata{})
	e.expect(cluster.EDQUOT, annotate(files["idle"], "c", 10))
	want(0)
	e.expect(cluster.OK, Rename{FromDir: 1, FromName: "renamed", ToDir: 1, ToName: "other"})
	e.expect(cluster.OK, RemoveXattr{Ino: files["shrunk"], Name: "b"})
	e.expect(cluster.OK, Remove{Dir: 1, Name: "removed"})
	want(4100)
	e.expect(cluster.EDQUOT, annotate(files["removed"], "c", 10)) // deleted, but open
	for !e.view.MetadataCounted() {
		e.expect(cluster.OK, CountMetadata{})
	}
	e.expect(cluster.OK, CountMetadata{})
	want(6200)
	e.expect(cluster.OK, annotate(files["idle"], "a", 300))
	e.expect(cluster.OK, Remove{Dir: 1, Name: "shrunk"})
	e.expect(cluster.OK, Remove{Dir: 1, Name: "other"})
	want(400)

	e.must("w", CreateSnapshot{Name: "s"})
	for _, errno := range []cluster.Errno{cluster.OK, cluster.EDQUOT} {
		_, err := e.apply("w", BeginRestore{Snapshot: 1, Source: files["idle"], Dir: 1, Name: errno.Error()})
		if !errors.Is(err, errno.Err()) {
			t.Fatalf("restore: got %v, want %v", err, errno)
		}
		e.expect(cluster.OK, AdvanceRestore{ID: e.index})
	}
	want(800)

	e.must("w", SetQuota{user, Limits{Hard: Usage{Bytes: 800 + nameBytes}}})
	for i := range freeNames {
		e.expect(cluster.OK, Link{Ino: files["idle"], Dir: 1, Name: fmt.Sprint("link", i)})
	}
	e.expect(cluster.EDQUOT, Link{Ino: files["idle"], Dir: 1, Name: "more"})

	e.must("w", RemoveQuota{user})
	e.count()
	e.check()
	e.must("w", SetQuota{Target: user})
	e.count()
	e.check()
	want(800 + nameBytes)
}

// TestQuotaChargesLongTargets checks that symbolic links cannot hold a user's data for free.
func TestQuotaChargesLongTargets(t *testing.T) {
	e := newQuotaEnv(t)
	e.must("w", SetQuota{QuotaTarget{QuotaUser, 0}, Limits{Hard: Usage{Bytes: 1000}}})
	e.count()
	e.must("w", CountMetadata{})
	link := func(name string, size int) Create {
		return Create{Dir: 1, Name: name, Type: cluster.TypeSymlink, Gen: 1, Target: strings.Repeat("t", size)}
	}
	e.expect(cluster.OK, link("long", 1256))
	e.expect(cluster.OK, link("short", 256))
	e.expect(cluster.EDQUOT, link("more", 257))
	e.expect(cluster.OK, Remove{Dir: 1, Name: "long"})
	e.expect(cluster.OK, link("more", 257))
	e.check()
}

// TestSizeLimitBoundsFiles checks that a quota without a limit on files does not allow any number of empty ones.
func TestSizeLimitBoundsFiles(t *testing.T) {
	lowerLimit(t, minImpliedFiles, 5)
	small, large := Usage{Bytes: 1000}, Usage{Bytes: 8 << 10}
	for name, c := range map[string]struct {
		limits  Limits
		counted bool
		files   uint64
		want    cluster.Errno
	}{
		"small":           {Limits{Hard: small}, true, 5, cluster.EDQUOT},
		"large":           {Limits{Hard: large}, true, 8, cluster.EDQUOT},
		"earlier log":     {Limits{Hard: small}, false, 5, cluster.OK},
		"own hard limit":  {Limits{Hard: Usage{small.Bytes, 10}}, true, 5, cluster.OK},
		"own soft limit":  {Limits{Hard: small, Soft: Usage{Inodes: 10}}, true, 5, cluster.OK},
		"only soft limit": {Limits{Soft: small}, true, 5, cluster.OK},
	} {
		for _, target := range []QuotaTarget{{QuotaUser, 0}, treeAt(1)} {
			t.Run(fmt.Sprint(name, " ", target.Kind), func(t *testing.T) {
				e := newQuotaEnv(t)
				e.must("w", SetQuota{target, c.limits})
				e.count()
				if c.counted {
					e.must("w", CountMetadata{})
				}
				for i := range c.files - 2 { // besides the root and the last one
					e.add(1, fmt.Sprint(i), cluster.TypeFIFO)
				}
				e.add(1, "last", cluster.TypeFIFO)
				if q := e.view.Quota(target); q.Full() != (c.want != cluster.OK) || q.Limits != c.limits {
					t.Errorf("the quota is %+v, and Full is %v", q, q.Full())
				}
				if _, err := e.apply("w", Create{Dir: 1, Name: "more", Type: cluster.TypeFIFO, Gen: 1}); !errors.Is(err, c.want.Err()) {
					t.Errorf("got %v, want %v", err, c.want)
				}
				e.must("w", Remove{Dir: 1, Name: "last"})
				e.add(1, "instead", cluster.TypeFIFO)
			})
		}
	}
}
