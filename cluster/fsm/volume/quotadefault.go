package volume

import (
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// A default quota is one record, and changing it touches no user's or group's. Those records hold
// the usage of every id as soon as the volume's root has a tree, and Quota.inherit combines the
// two whenever a limit is needed.

// MaxQuotaGrace bounds DefaultQuota.Grace. It must not change: logs replay with it.
const MaxQuotaGrace = 365 * 24 * time.Hour

// A DefaultQuota holds the settings for all users, or for all groups, of a volume.
type DefaultQuota struct {
	// Limits apply to each id without a quota of its own, except 0.
	Limits
	// Grace, unless it is 0, is how long an id may exceed a soft limit before that limit is
	// enforced. It also applies to the ids with quotas of their own.
	Grace time.Duration
}

// A defaultRecord is a stored DefaultQuota.
type defaultRecord struct {
	DefaultQuota
	changed cluster.Time // when the soft limits or the grace period last changed
}

// SwapDefaultQuota sets the default quota of users or of groups. It fails with ECONFLICT unless
// View.DefaultQuota returns Old. If New is zero, it removes the default, whatever Old is.
// CountQuotas then counts the existing files.
type SwapDefaultQuota struct {
	Owners   QuotaKind // QuotaUser or QuotaGroup
	Old, New DefaultQuota
}

// Kind returns KindSwapDefaultQuota.
func (SwapDefaultQuota) Kind() fsm.Kind { return KindSwapDefaultQuota }

// AppendTo appends the command's encoding to dst.
func (c SwapDefaultQuota) AppendTo(dst []byte) []byte {
	return appendDefaultQuota(appendDefaultQuota(append(dst, byte(c.Owners)), c.Old), c.New)
}

func (c *SwapDefaultQuota) decode(d *codec.Dec) {
	c.Owners, c.Old, c.New = QuotaKind(d.Uint8()), decodeDefaultQuota(d), decodeDefaultQuota(d)
}

func appendDefaultQuota(dst []byte, q DefaultQuota) []byte {
	return codec.AppendUvarint(appendLimits(dst, q.Limits), uint64(q.Grace))
}

func decodeDefaultQuota(d *codec.Dec) DefaultQuota {
	return DefaultQuota{Limits: decodeLimits(d), Grace: time.Duration(d.Uvarint())}
}

func applySwapDefaultQuota(tx *fsm.Tx, _ *fsm.Envelope, c *SwapDefaultQuota, dst []byte) ([]byte, cluster.Errno) {
	target, set := QuotaTarget{Kind: c.Owners}, c.New != DefaultQuota{}
	if !target.isOwner() || c.New.Grace < 0 || c.New.Grace > MaxQuotaGrace {
		return dst, cluster.EINVAL
	}
	old := loadDefault(tx, c.Owners)
	if set && old.DefaultQuota != c.Old {
		return dst, cluster.ECONFLICT
	}
	next := defaultRecord{c.New, old.changed}
	if next.Soft != old.Soft || next.Grace != old.Grace {
		next.changed = tx.Time()
	}
	return dst, changeQuotaTree(tx, target, set, func(*Quota) {
		countOwnerQuota(tx, old.DefaultQuota != DefaultQuota{}, set)
		key := appendUsageKey(nil, usageDefault, uint64(c.Owners))
		if set {
			tx.Set(key, codec.AppendUvarint(appendDefaultQuota(nil, next.DefaultQuota), uint64(next.changed)))
		} else {
			tx.Delete(key)
		}
	})
}

func parseDefault(val []byte) (defaultRecord, bool) {
	d := codec.NewDec(val)
	rec := defaultRecord{decodeDefaultQuota(&d), cluster.Time(d.Uvarint())}
	return rec, d.Done() == nil
}

// loadDefault returns the default for a kind of quota. It is zero if there is none, as for trees.
func loadDefault(r fsm.Reader, kind QuotaKind) defaultRecord {
	if kind == QuotaTree {
		return defaultRecord{}
	}
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	val, ok := r.Get(s.val[:0], appendUsageKey(s.key[:0], usageDefault, uint64(kind)))
	if !ok {
		return defaultRecord{}
	}
	rec, ok := parseDefault(val)
	if !ok {
		damaged("default quota", uint64(kind))
	}
	return rec
}

// DefaultQuota returns the default of QuotaUser or QuotaGroup. It is zero if there is none.
func (v View) DefaultQuota(owners QuotaKind) DefaultQuota {
	return loadDefault(v.Reader, owners).DefaultQuota
}

// inherit returns the record q with the limits and grace periods that follow from d, the default of
// its kind. The result must not be stored.
func (q Quota) inherit(d defaultRecord) Quota {
	if !q.Set && q.ID != 0 && d.Limits != (Limits{}) {
		q.Limits, q.Set, q.Inherited = d.Limits, true, true
	}
	q.GraceEnds = GraceTimes{
		Bytes:  d.graceEnd(q.Used.Bytes, q.Soft.Bytes, q.crossed.Bytes),
		Inodes: d.graceEnd(q.Used.Inodes, q.Soft.Inodes, q.crossed.Inodes),
	}
	return q
}
