package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

func appendLimits(dst []byte, l Limits) []byte {
	return appendNumbers(dst, &l.Hard.Bytes, &l.Hard.Inodes, &l.Soft.Bytes, &l.Soft.Inodes)
}

func decodeLimits(d *codec.Dec) Limits {
	return Limits{Hard: Usage{d.Uvarint(), d.Uvarint()}, Soft: Usage{d.Uvarint(), d.Uvarint()}}
}

func appendTarget(dst []byte, t QuotaTarget) []byte {
	return codec.AppendUvarint(append(dst, byte(t.Kind)), t.ID)
}

func decodeTarget(d *codec.Dec) QuotaTarget { return QuotaTarget{QuotaKind(d.Uint8()), d.Uvarint()} }

// Kind returns KindSetQuota.
func (SetQuota) Kind() fsm.Kind { return KindSetQuota }

// AppendTo appends the command's encoding to dst.
func (c SetQuota) AppendTo(dst []byte) []byte {
	return appendLimits(appendTarget(dst, c.Target), c.Limits)
}

func (c *SetQuota) decode(d *codec.Dec) { c.Target, c.Limits = decodeTarget(d), decodeLimits(d) }

// Kind returns KindRemoveQuota.
func (RemoveQuota) Kind() fsm.Kind { return KindRemoveQuota }

// AppendTo appends the command's encoding to dst.
func (c RemoveQuota) AppendTo(dst []byte) []byte { return appendTarget(dst, c.Target) }

func (c *RemoveQuota) decode(d *codec.Dec) { c.Target = decodeTarget(d) }

// Kind returns KindCountQuotas.
func (CountQuotas) Kind() fsm.Kind { return KindCountQuotas }

// AppendTo appends the command's encoding to dst.
func (CountQuotas) AppendTo(dst []byte) []byte { return dst }

func (*CountQuotas) decode(*codec.Dec) {}

// The first byte of a stored quota.
const (
	quotaFormat        = 1
	quotaFormatCrossed = 2 // ends with Quota.crossed, which is not zero
)

func appendQuota(dst []byte, q *Quota) []byte {
	format := byte(quotaFormat)
	if q.crossed != (GraceTimes{}) {
		format = quotaFormatCrossed
	}
	dst = appendFlags(append(dst, format), q.Set, q.walked)
	dst = appendLimits(appendLimits(dst, q.Limits), q.EachChild)
	dst = appendNumbers(dst, &q.Used.Bytes, &q.Used.Inodes, (*uint64)(&q.Dir), &q.parent, &q.refs)
	if format == quotaFormatCrossed {
		dst = codec.AppendUvarint(dst, uint64(q.crossed.Bytes))
		dst = codec.AppendUvarint(dst, uint64(q.crossed.Inodes))
	}
	return dst
}

func parseQuota(key QuotaKey, val []byte) (Quota, bool) {
	q, d := Quota{QuotaKey: key}, codec.NewDec(val)
	format := d.Uint8()
	q.Set, q.walked = decodeFlags(&d)
	q.Limits, q.EachChild = decodeLimits(&d), decodeLimits(&d)
	q.Used, q.Dir, q.parent, q.refs = Usage{d.Uvarint(), d.Uvarint()}, cluster.Ino(d.Uvarint()), d.Uvarint(), d.Uvarint()
	if format == quotaFormatCrossed {
		q.crossed = GraceTimes{cluster.Time(d.Uvarint()), cluster.Time(d.Uvarint())}
	}
	return q, d.Done() == nil && (format == quotaFormat || format == quotaFormatCrossed)
}
