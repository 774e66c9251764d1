package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/internal/period"
)

// Kind returns KindCreateSnapshot.
func (CreateSnapshot) Kind() fsm.Kind { return KindCreateSnapshot }

// AppendTo appends the command's encoding to dst.
func (c CreateSnapshot) AppendTo(dst []byte) []byte { return codec.AppendString(dst, c.Name) }

func (c *CreateSnapshot) decode(d *codec.Dec) { c.Name = d.String(maxString) }

// Kind returns KindDeleteSnapshot.
func (DeleteSnapshot) Kind() fsm.Kind { return KindDeleteSnapshot }

// AppendTo appends the command's encoding to dst.
func (c DeleteSnapshot) AppendTo(dst []byte) []byte { return codec.AppendUvarint(dst, uint64(c.ID)) }

func (c *DeleteSnapshot) decode(d *codec.Dec) { c.ID = SnapshotID(d.Uvarint32()) }

// Kind returns KindSweepSnapshot.
func (SweepSnapshot) Kind() fsm.Kind { return KindSweepSnapshot }

// AppendTo appends the command's encoding to dst.
func (c SweepSnapshot) AppendTo(dst []byte) []byte { return codec.AppendUvarint(dst, uint64(c.ID)) }

func (c *SweepSnapshot) decode(d *codec.Dec) { c.ID = SnapshotID(d.Uvarint32()) }

// Kind returns KindRunSnapshotSchedule.
func (RunSnapshotSchedule) Kind() fsm.Kind { return KindRunSnapshotSchedule }

// AppendTo appends the command's encoding to dst.
func (c RunSnapshotSchedule) AppendTo(dst []byte) []byte { return append(dst, byte(c.Period)) }

func (c *RunSnapshotSchedule) decode(d *codec.Dec) { c.Period = period.Period(d.Uint8()) }

// Kind returns KindBeginRestore.
func (BeginRestore) Kind() fsm.Kind { return KindBeginRestore }

// AppendTo appends the command's encoding to dst.
func (c BeginRestore) AppendTo(dst []byte) []byte {
	dst = appendUvarints(dst, uint64(c.Snapshot), uint64(c.Source), uint64(c.Dir))
	return codec.AppendString(codec.AppendString(dst, c.Name), c.Path)
}

func (c *BeginRestore) decode(d *codec.Dec) {
	c.Snapshot, c.Source, c.Dir = SnapshotID(d.Uvarint32()), cluster.Ino(d.Uvarint()), cluster.Ino(d.Uvarint())
	c.Name, c.Path = d.String(maxString), d.String(MaxRestorePath)
}

// Kind returns KindCancelRestore.
func (CancelRestore) Kind() fsm.Kind { return KindCancelRestore }

// AppendTo appends the command's encoding to dst.
func (c CancelRestore) AppendTo(dst []byte) []byte { return codec.AppendUvarint(dst, c.ID) }

func (c *CancelRestore) decode(d *codec.Dec) { c.ID = d.Uvarint() }

// DecodeID decodes the result of a successful CreateSnapshot or BeginRestore.
func DecodeID(body []byte) (uint64, error) {
	d := codec.NewDec(body)
	id := d.Uvarint()
	return id, d.Done()
}

func appendUvarints(dst []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		dst = codec.AppendUvarint(dst, n)
	}
	return dst
}

// snapshotFormat is the first byte of a stored snapshot, schedule or restore.
const snapshotFormat = 1

func appendSnapshot(dst []byte, s *Snapshot) []byte {
	dst = codec.AppendBool(append(dst, snapshotFormat, byte(s.Period)), s.Deleting)
	dst = appendUvarints(dst, uint64(s.ID), uint64(s.Created), s.Index, uint64(s.nextIno), s.Usage.Bytes, s.Usage.Inodes, s.Swept)
	return codec.AppendString(codec.AppendString(dst, s.Name), s.cursor)
}

func parseSnapshot(val []byte) (s Snapshot, ok bool) {
	d := codec.NewDec(val)
	format := d.Uint8()
	s.Period, s.Deleting = period.Period(d.Uint8()), d.Bool()
	s.ID, s.Created, s.Index, s.nextIno = SnapshotID(d.Uvarint32()), cluster.Time(d.Uvarint()), d.Uvarint(), cluster.Ino(d.Uvarint())
	s.Usage.Bytes, s.Usage.Inodes, s.Swept = d.Uvarint(), d.Uvarint(), d.Uvarint()
	s.Name, s.cursor = d.String(cluster.MaxName), d.String(maxString)
	return s, d.Done() == nil && format == snapshotFormat && s.Period <= period.Monthly
}

// appendSchedule omits the monthly count, which its callers store elsewhere.
func appendSchedule(dst []byte, s SnapshotSchedule) []byte {
	return appendUvarints(dst, uint64(s.Hourly), uint64(s.Daily), uint64(s.Weekly))
}

func decodeSchedule(d *codec.Dec) SnapshotSchedule {
	return SnapshotSchedule{Hourly: d.Uvarint16(), Daily: d.Uvarint16(), Weekly: d.Uvarint16()}
}

// monthlyFormat begins a stored schedule that has had monthly snapshots. The monthly fields come first.
const monthlyFormat = 2

func appendScheduleState(dst []byte, s *scheduleState) []byte {
	if s.Monthly == 0 && s.lastRun[period.Monthly] == 0 && s.grace.counts.Monthly == 0 {
		dst = append(dst, snapshotFormat)
	} else {
		dst = appendUvarints(append(dst, monthlyFormat), uint64(s.Monthly), uint64(s.lastRun[period.Monthly]), uint64(s.grace.counts.Monthly))
	}
	dst = appendSchedule(dst, s.SnapshotSchedule)
	dst = appendUvarints(dst, uint64(s.lastRun[period.Hourly]), uint64(s.lastRun[period.Daily]), uint64(s.lastRun[period.Weekly]))
	if s.grace.until == 0 {
		return dst
	}
	return codec.AppendUvarint(appendSchedule(dst, s.grace.counts), uint64(s.grace.until))
}

func parseScheduleState(val []byte) (s scheduleState, ok bool) {
	d := codec.NewDec(val)
	format := d.Uint8()
	var monthly, monthlyInGrace uint16
	if format == monthlyFormat {
		monthly, s.lastRun[period.Monthly], monthlyInGrace = d.Uvarint16(), cluster.Time(d.Uvarint()), d.Uvarint16()
	}
	s.SnapshotSchedule = decodeSchedule(&d)
	for p := period.Hourly; p <= period.Weekly; p++ {
		s.lastRun[p] = cluster.Time(d.Uvarint())
	}
	if d.Len() > 0 {
		s.grace = scheduleGrace{decodeSchedule(&d), cluster.Time(d.Uvarint())}
	}
	s.Monthly, s.grace.counts.Monthly = monthly, monthlyInGrace
	return s, len(val) == 0 || d.Done() == nil && (format == snapshotFormat || format == monthlyFormat)
}

func appendRestore(dst []byte, r *Restore) []byte {
	dst = r.BeginRestore.AppendTo(codec.AppendBool(append(dst, snapshotFormat, byte(r.State)), r.hasLinks))
	dst = appendUvarints(dst, r.ID, uint64(r.Begun), uint64(r.Errno), r.Files, r.Dirs, r.Bytes, uint64(len(r.walk)))
	for _, l := range r.walk {
		dst = appendUvarints(dst, uint64(l.source), uint64(l.target), l.position, l.change)
	}
	return dst
}

func parseRestore(val []byte) (r Restore, ok bool) {
	d := codec.NewDec(val)
	format := d.Uint8()
	r.State, r.hasLinks = RestoreState(d.Uint8()), d.Bool()
	r.BeginRestore.decode(&d)
	r.ID, r.Begun, r.Errno = d.Uvarint(), cluster.Time(d.Uvarint()), cluster.Errno(d.Uvarint16())
	r.Files, r.Dirs, r.Bytes = d.Uvarint(), d.Uvarint(), d.Uvarint()
	for range d.Count(4) {
		r.walk = append(r.walk, restoreLevel{cluster.Ino(d.Uvarint()), cluster.Ino(d.Uvarint()), d.Uvarint(), d.Uvarint()})
	}
	return r, d.Done() == nil && format == snapshotFormat && (r.State == Restoring) == (len(r.walk) > 0)
}
