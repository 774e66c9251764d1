package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// SwapSnapshotSchedule replaces the schedule. It fails with ECONFLICT unless the schedule is Old,
// and with EINVAL if New would keep more than MaxSnapshots.
type SwapSnapshotSchedule struct {
	Old, New SnapshotSchedule
}

// Kind returns KindSwapSnapshotSchedule.
func (SwapSnapshotSchedule) Kind() fsm.Kind { return KindSwapSnapshotSchedule }

// AppendTo appends the command's encoding to dst.
func (c SwapSnapshotSchedule) AppendTo(dst []byte) []byte {
	return c.appendMonthly(appendSchedule(appendSchedule(dst, c.Old), c.New))
}

func (c *SwapSnapshotSchedule) decode(d *codec.Dec) {
	c.Old, c.New = decodeSchedule(d), decodeSchedule(d)
	c.decodeMonthly(d)
}

// appendMonthly appends the monthly counts as trailing fields, unless both are 0.
func (c SwapSnapshotSchedule) appendMonthly(dst []byte) []byte {
	if c.Old.Monthly == 0 && c.New.Monthly == 0 {
		return dst
	}
	return appendUvarints(dst, uint64(c.Old.Monthly), uint64(c.New.Monthly))
}

func (c *SwapSnapshotSchedule) decodeMonthly(d *codec.Dec) {
	if d.Len() == 0 {
		return
	}
	c.Old.Monthly, c.New.Monthly = d.Uvarint16(), d.Uvarint16()
	if c.Old.Monthly == 0 && c.New.Monthly == 0 {
		d.Fail()
	}
}

func applySwapSnapshotSchedule(tx *fsm.Tx, _ *fsm.Envelope, c *SwapSnapshotSchedule, dst []byte) ([]byte, cluster.Errno) {
	if loadSchedule(tx).SnapshotSchedule != c.Old {
		return dst, cluster.ECONFLICT
	}
	return dst, replaceSchedule(tx, c.New)
}

// SwapQuota is a SetQuota that fails with ECONFLICT unless View.QuotaLimits returns Old.
type SwapQuota struct {
	Target   QuotaTarget
	Old, New Limits
}

// Kind returns KindSwapQuota.
func (SwapQuota) Kind() fsm.Kind { return KindSwapQuota }

// AppendTo appends the command's encoding to dst.
func (c SwapQuota) AppendTo(dst []byte) []byte {
	return appendLimits(appendLimits(appendTarget(dst, c.Target), c.Old), c.New)
}

func (c *SwapQuota) decode(d *codec.Dec) {
	c.Target, c.Old, c.New = decodeTarget(d), decodeLimits(d), decodeLimits(d)
}

// QuotaLimits returns the limits that a SetQuota of t would replace.
func (v View) QuotaLimits(t QuotaTarget) Limits {
	if t.Kind == QuotaEachChild {
		return v.Quota(t).EachChild
	}
	if t.isOwner() {
		return loadQuota(v.Reader, QuotaKey(t)).Limits
	}
	return v.Quota(t).Limits
}

func applySwapQuota(tx *fsm.Tx, _ *fsm.Envelope, c *SwapQuota, dst []byte) ([]byte, cluster.Errno) {
	if (View{Reader: tx}).QuotaLimits(c.Target) != c.Old {
		return dst, cluster.ECONFLICT
	}
	return dst, configureQuota(tx, c.Target, c.New, true)
}
