package volume

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

func userQuota(id uint64) QuotaTarget { return QuotaTarget{QuotaUser, id} }

func chown(ino cluster.Ino, id uint32) SetAttr {
	return SetAttr{Ino: ino, Attr: cluster.SetAttr{Mask: cluster.SetUID | cluster.SetGID, UID: id, GID: id}}
}

// fileOf creates a file with some bytes for a user and the group of the same number.
func (e quotaEnv) fileOf(id uint32, name string, bytes uint64) cluster.Ino {
	f := e.create(name)
	e.must("w", writeZeros(f, 0, bytes))
	e.must("w", chown(f, id))
	return f
}

func (e quotaEnv) setDefault(owners QuotaKind, d DefaultQuota) {
	e.t.Helper()
	e.expect(cluster.OK, SwapDefaultQuota{Owners: owners, Old: e.view.DefaultQuota(owners), New: d})
	e.count()
}

func (e quotaEnv) pass(d time.Duration) { e.now += cluster.Time(d) }

// TestDefaultQuota checks that a default limits each user or group separately, except id 0 and those
// with quotas of their own, and that removing it leaves no record behind.
func TestDefaultQuota(t *testing.T) {
	for _, owners := range []QuotaKind{QuotaUser, QuotaGroup} {
		e := newQuotaEnv(t)
		roots, above, below, other := e.fileOf(0, "root", 200), e.fileOf(1, "above", 200), e.fileOf(2, "below", 10), e.fileOf(3, "other", 10)
		limits := Limits{Hard: Usage{100, 2}}
		e.setDefault(owners, DefaultQuota{Limits: limits})
		e.expect(cluster.OK, writeZeros(roots, 200, 1))
		e.expect(cluster.EDQUOT, writeZeros(above, 200, 1))
		e.expect(cluster.OK, writeZeros(above, 0, 200))
		e.expect(cluster.EDQUOT, writeZeros(below, 0, 101))
		e.expect(cluster.OK, writeZeros(below, 0, 100))
		e.expect(cluster.OK, writeZeros(other, 0, 100))
		e.expect(cluster.EDQUOT, chown(roots, 4)) // who has no record yet
		e.expect(cluster.EDQUOT, chown(below, 3))
		cred := cluster.Cred{UID: 2, GID: 2}
		e.must("w", SetAttr{Ino: cluster.RootIno, Attr: cluster.SetAttr{Mask: cluster.SetMode, Mode: 0o777}})
		e.expect(cluster.OK, Create{Cred: cred, Dir: cluster.RootIno, Name: "second", Type: cluster.TypeFIFO, Gen: 1})
		e.expect(cluster.EDQUOT, Create{Cred: cred, Dir: cluster.RootIno, Name: "third", Type: cluster.TypeFIFO, Gen: 1})

		exception := QuotaTarget{owners, 2}
		if q := e.view.Quota(exception); !q.Set || !q.Inherited || q.Limits != limits {
			t.Errorf("got %+v, want the default's limits", q)
		}
		e.expect(cluster.OK, SwapQuota{Target: exception, New: Limits{Hard: Usage{Bytes: 150}}})
		e.expect(cluster.OK, Create{Cred: cred, Dir: cluster.RootIno, Name: "third", Type: cluster.TypeFIFO, Gen: 1})
		e.expect(cluster.OK, writeZeros(below, 0, 150))
		e.expect(cluster.EDQUOT, writeZeros(below, 0, 151))
		e.expect(cluster.OK, SetQuota{Target: exception})
		e.expect(cluster.OK, writeZeros(below, 0, 500))
		e.expect(cluster.OK, RemoveQuota{exception}) // the last own quota: the count must stay
		e.count()
		e.expect(cluster.EDQUOT, writeZeros(below, 500, 1))

		e.expect(cluster.ECONFLICT, SwapDefaultQuota{Owners: owners, New: DefaultQuota{Grace: 1}})
		e.expect(cluster.EINVAL, SwapDefaultQuota{Owners: QuotaTree, New: DefaultQuota{Limits: limits}})
		e.expect(cluster.EINVAL, SwapDefaultQuota{Owners: owners, New: DefaultQuota{Grace: MaxQuotaGrace + 1}})
		for range 2 {
			e.expect(cluster.OK, SwapDefaultQuota{Owners: owners})
		}
		e.expect(cluster.OK, writeZeros(below, 500, 1))
		e.count()
		e.view.Quotas(func(q *Quota) { t.Errorf("the record %+v remains", q) })
		e.replay()
	}
}

// TestQuotaGrace checks when a soft limit begins and ceases to be enforced.
func TestQuotaGrace(t *testing.T) {
	const day = 24 * time.Hour
	e := newQuotaEnv(t)
	early, late, own := e.fileOf(1, "early", 60), e.fileOf(2, "late", 10), e.fileOf(3, "own", 30)
	grow := func(want cluster.Errno, files ...cluster.Ino) {
		t.Helper()
		for _, f := range files {
			e.expect(want, writeZeros(f, e.attrOf(f).Size, 1))
		}
	}
	e.must("w", SetQuota{userQuota(3), Limits{Soft: Usage{Bytes: 20}}})
	d := DefaultQuota{Soft: Usage{Bytes: 50}}
	e.setDefault(QuotaUser, d)
	e.pass(30 * day)
	grow(cluster.OK, early, own) // without a grace period, a soft limit only warns

	// Those who are already above their limits get a whole period, and others from when they exceed them.
	d.Grace = 7 * day
	e.setDefault(QuotaUser, d)
	e.pass(6 * day)
	grow(cluster.OK, early, own)
	e.expect(cluster.OK, writeZeros(late, 0, 51))
	d.Hard.Bytes = 1000
	e.setDefault(QuotaUser, d) // does not prolong the periods
	e.pass(day)
	grow(cluster.EDQUOT, early, own)
	grow(cluster.OK, late)
	e.pass(6 * day)
	grow(cluster.EDQUOT, late)

	// Overwriting, truncating and creating empty files still work. Only a return to the limit ends the refusals.
	e.expect(cluster.OK, writeZeros(late, 0, 52))
	e.expect(cluster.OK, chown(e.create("empty"), 2))
	e.expect(cluster.OK, SetAttr{Ino: late, Attr: cluster.SetAttr{Mask: cluster.SetSize, Size: 51}})
	grow(cluster.EDQUOT, late)
	e.expect(cluster.OK, SetAttr{Ino: late, Attr: cluster.SetAttr{Mask: cluster.SetSize, Size: 50}})
	grow(cluster.OK, late, late)

	// A new soft limit begins a new period, also for a user whose record has an old time.
	e.pass(8 * day)
	e.must("w", SetQuota{userQuota(3), Limits{Soft: Usage{Bytes: 21}}})
	grow(cluster.OK, own)
	grow(cluster.EDQUOT, late)
	for _, soft := range []uint64{500, 50} {
		d.Soft.Bytes = soft
		e.setDefault(QuotaUser, d)
	}
	grow(cluster.OK, early, late)
	e.pass(7 * day)
	grow(cluster.EDQUOT, early, late, own)
	e.setDefault(QuotaUser, DefaultQuota{Limits: d.Limits})
	grow(cluster.OK, early, late, own)
	e.replay()
}
