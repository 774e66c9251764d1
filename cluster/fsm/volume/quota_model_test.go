package volume

import (
	"errors"
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A quotaModel recounts usage from the names alone, and tracks each byte of files of up to 64.
type quotaModel struct {
	quotaEnv
	rng                *rand.Rand
	links              bool
	written, allocated map[cluster.Ino]uint64 // one bit per byte
	dirs               []cluster.Ino
	names              []quotaName
	// straddled holds the files that have had names in different trees.
	straddled map[cluster.Ino]bool
	owners    [2]ownerModel
}

type quotaName struct {
	Dirent
	above []cluster.Ino // from the root to its directory
}

func TestQuotaModel(t *testing.T) {
	lowerLimit(t, countStep, 2)
	first := testtier.Seed(t)
	for i := range testtier.Pick[uint64](2, 30) {
		t.Run(fmt.Sprint("seed ", first+i), func(t *testing.T) {
			m := quotaModel{
				quotaEnv: newQuotaEnv(t), rng: rand.New(rand.NewPCG(first+i, 0)), links: (first+i)%2 == 0,
				written: map[cluster.Ino]uint64{}, allocated: map[cluster.Ino]uint64{}, straddled: map[cluster.Ino]bool{},
				owners: [2]ownerModel{{target: QuotaTarget{QuotaUser, 1}}, {target: QuotaTarget{QuotaGroup, 1}}},
			}
			for step := range testtier.Pick(200, 500) {
				m.verify()
				m.step()
				m.annotate(step)
				if step%20 == 0 {
					m.check()
				}
			}
			m.count()
			m.verify()
			m.check()
			m.replay()
		})
	}
}

func (m *quotaModel) walk(above []cluster.Ino) {
	dir := above[len(above)-1]
	m.dirs = append(m.dirs, dir)
	m.view.ReadDir(dir, 0, func(e *Dirent) bool {
		m.names = append(m.names, quotaName{*e, above})
		if e.Type == cluster.TypeDirectory {
			m.walk(append(slices.Clip(above), e.Ino))
		}
		return true
	})
}

// verify compares each quota that is not being counted with the model.
func (m *quotaModel) verify() {
	m.dirs, m.names = nil, []quotaName{{Ino: cluster.RootIno}}
	m.walk([]cluster.Ino{cluster.RootIno})
	attrs := map[cluster.Ino]cluster.Attr{}
	for _, n := range m.names {
		attrs[n.Ino], _ = m.view.Inode(n.Ino)
		if got, want := attrs[n.Ino].Used, uint64(bits.OnesCount64(m.allocated[n.Ino])); got != want {
			m.t.Fatalf("inode %d uses %d bytes, want %d", n.Ino, got, want)
		}
	}
	m.view.Quotas(func(q *Quota) {
		if q.Dir == 0 && !q.Set {
			return
		}
		inside := map[cluster.Ino]uint32{}
		for _, n := range m.names {
			a := attrs[n.Ino]
			if n.Ino == q.Dir || slices.Contains(n.above, q.Dir) ||
				q.QuotaKey == (QuotaKey{QuotaUser, uint64(a.UID)}) || q.QuotaKey == (QuotaKey{QuotaGroup, uint64(a.GID)}) {
				inside[n.Ino]++
			}
		}
		var want Usage
		for ino, a := range attrs {
			counts := inside[ino] > 0
			m.straddled[ino] = m.straddled[ino] || counts && a.Type == cluster.TypeRegular && inside[ino] < a.Nlink
			if m.straddled[ino] && q.Dir > cluster.RootIno { // any of those trees may have it
				n, _ := loadInode(m.view, ino)
				counts = slices.ContainsFunc(quotaChanges(nil).addInode(m.view, n.charge(), 0), func(e quotaChange) bool { return e.Dir == q.Dir })
			}
			if counts {
				want = Usage{want.Bytes + a.Used + m.metadata(&a), want.Inodes + 1}
			}
		}
		if q.Used != want && !m.view.Counting(q) && !m.countsMetadata() {
			m.t.Fatalf("index %d: %+v, want usage %+v", m.index, *q, want)
		}
	})
}

// annotate changes an extended attribute now and then. From the middle of a short run on, it counts metadata.
func (m *quotaModel) annotate(step int) {
	ino, name := m.names[m.rng.IntN(len(m.names))].Ino, fmt.Sprint(m.rng.IntN(2))
	attr, _ := m.view.Inode(ino)
	switch k := m.rng.IntN(8); {
	case attr.Nlink == 0: // the step has removed it; it would be charged again if it grew, but the model counts only names
	case k < 2:
		m.try(annotate(ino, name, 2+m.rng.IntN(30)))
	case k < 3:
		m.try(RemoveXattr{Ino: ino, Name: name})
	case k < 6 && step > 100:
		m.try(CountMetadata{})
	}
}

func (m *quotaModel) countsMetadata() bool {
	return metadataPosition(m.view) != 0 && !m.view.MetadataCounted()
}

// metadata returns what an inode is charged besides its data, unless countsMetadata holds.
func (m *quotaModel) metadata(a *cluster.Attr) (bytes uint64) {
	if !m.view.MetadataCounted() {
		return 0
	}
	names, _ := m.view.Xattrs(a.Ino)
	for _, name := range names {
		value, _ := m.view.Xattr(a.Ino, name)
		bytes += uint64(len(name) + 1 + len(value))
	}
	if a.Type == cluster.TypeRegular {
		bytes += uint64(max(a.Nlink, freeNames)-freeNames) * nameBytes
	}
	return bytes
}

// try applies a command that may be refused, and reports whether it succeeded.
func (m *quotaModel) try(b fsm.Body) bool {
	counted := m.view.Uncounted() == 0 && !m.countsMetadata() && b.Kind() != KindCountMetadata // a count adds usage whatever the limits are
	_, err := m.apply("w", b)
	if err == nil {
		enforced := counted && b.Kind() != KindSetQuota && b.Kind() != KindSwapDefaultQuota
		for i := range m.owners {
			m.owners[i].follow(m.t.(*testing.T), m.view, b, m.now+cluster.Time(m.index), enforced)
		}
	}
	if errors.Is(err, cluster.EINTERNAL) || b.Kind() == KindRemove && errors.Is(err, cluster.EDQUOT) {
		m.t.Fatalf("%T%+v: %v", b, b, err)
	}
	return err == nil
}

func (m *quotaModel) step() {
	r := m.rng
	dir, name, n := m.dirs[r.IntN(len(m.dirs))], fmt.Sprint(r.IntN(6)), m.names[r.IntN(len(m.names))]
	target := QuotaTarget{[]QuotaKind{QuotaTree, QuotaTree, QuotaTree, QuotaEachChild, QuotaUser, QuotaGroup}[r.IntN(6)], uint64(dir)}
	if target.isOwner() {
		target.ID = 1
	}
	switch k := r.IntN(32); {
	case k < 4 || n.above == nil:
		m.try(Create{Dir: dir, Name: name, Type: cluster.FileType(1 + r.IntN(3)/2), Gen: 1})
	case k < 5:
		m.try(SetQuota{target, m.someLimits()})
	case k == 30:
		owners := QuotaUser + QuotaKind(r.IntN(2))
		next := DefaultQuota{m.someLimits(), time.Duration(r.IntN(3) * 10)} // a command takes 1 ns
		m.try(SwapDefaultQuota{owners, m.view.DefaultQuota(owners), []DefaultQuota{{}, next, next, next}[r.IntN(4)]})
	case k == 31:
		m.try(chown(n.Ino, 1))
	case k < 9:
		m.try(RemoveQuota{target})
	case k < 13:
		m.try(CountQuotas{})
	case k < 18:
		m.try(Rename{FromDir: n.above[len(n.above)-1], FromName: n.Name, ToDir: dir, ToName: name})
	case k < 20:
		m.try(Remove{Dir: n.above[len(n.above)-1], Name: n.Name})
		m.try(ReleaseUnlinked{Inos: []cluster.Ino{n.Ino}})
		m.try(Reap{Max: 2})
	case k < 21:
		m.try(SetAttr{Ino: n.Ino, Attr: cluster.SetAttr{Mask: cluster.SetUID | cluster.SetGID, UID: r.Uint32N(2), GID: r.Uint32N(2)}})
		m.try(SetClass{Ino: n.Ino, Class: cluster.Class{Copies: 3, Disk: cluster.SSD}})
	case k < 23 && m.links:
		m.try(Link{Ino: n.Ino, Dir: dir, Name: name})
	default:
		m.changeData(n.Ino, m.names[r.IntN(len(m.names))].Ino)
	}
}

func (m *quotaModel) someLimits() Limits {
	return Limits{Hard: Usage{m.rng.Uint64N(400), m.rng.Uint64N(60)}, Soft: Usage{m.rng.Uint64N(20), m.rng.Uint64N(4)}}
}

func (m *quotaModel) changeData(f, src cluster.Ino) {
	off, n := m.rng.Uint64N(44), 1+m.rng.Uint64N(20)
	span := (uint64(1)<<n - 1) << off
	var cleared, written, reserved uint64
	var b fsm.Body
	switch m.rng.IntN(7) {
	case 0, 1:
		b, written = writeZeros(f, off, n), span
	case 2, 3:
		b, reserved = reserveRange(f, off, n), span
	case 4:
		b, cleared = Punch{Ino: f, Off: off, Len: n}, span
	case 5:
		b, cleared = SetAttr{Ino: f, Attr: cluster.SetAttr{Mask: cluster.SetSize, Size: off}}, ^uint64(0)<<off
	default:
		b, cleared, written = Clone{Src: src, Dst: f, SrcOff: off, DstOff: off, Len: n}, span&m.written[f], span&m.written[src]
	}
	if m.try(b) {
		m.written[f], m.allocated[f] = m.written[f]&^cleared|written, m.allocated[f]&^cleared|written|reserved
	}
}
