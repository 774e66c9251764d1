package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// deletionFormat is the first byte of a stored Deletion or DeletionGuard.
const deletionFormat = 1

func appendDeletion(dst []byte, r *Deletion) []byte {
	dst = append(dst, deletionFormat, byte(r.Cause), byte(r.Type))
	dst = appendUvarints(dst, uint64(r.Time), uint64(r.UndoUntil), uint64(r.Ino), uint64(r.UID), r.Size.Inodes, r.Size.Bytes, r.fingerprint)
	return codec.AppendString(codec.AppendString(codec.AppendString(dst, r.Title), r.Reason), r.Path)
}

func parseDeletion(val []byte) (r Deletion, ok bool) {
	d := codec.NewDec(val)
	format := d.Uint8()
	r.Cause, r.Type = DeletionCause(d.Uint8()), cluster.FileType(d.Uint8())
	r.Time, r.UndoUntil, r.Ino, r.UID = cluster.Time(d.Uvarint()), cluster.Time(d.Uvarint()), cluster.Ino(d.Uvarint()), d.Uvarint32()
	r.Size.Inodes, r.Size.Bytes, r.fingerprint = d.Uvarint(), d.Uvarint(), d.Uvarint()
	r.Title, r.Reason, r.Path = d.String(MaxJobText), d.String(MaxJobText), d.String(MaxRemovalPath+1+MaxDoomedBytes)
	return r, format == deletionFormat && d.Done() == nil
}

func appendGuard(dst []byte, g *DeletionGuard) []byte {
	dst = codec.AppendBool(codec.AppendBool(append(dst, deletionFormat), g.Paused), g.Confirmed)
	dst = codec.AppendString(appendUvarints(dst, g.Held.Doomed, g.Held.Total, uint64(g.Bin), g.batch), g.Title)
	if g.Covered != 0 {
		dst = codec.AppendUvarint(dst, g.Covered)
	}
	return dst
}

func parseGuard(val []byte) (g DeletionGuard, ok bool) {
	d := codec.NewDec(val)
	format := d.Uint8()
	g.Paused, g.Confirmed, g.Held = d.Bool(), d.Bool(), DeletionShare{d.Uvarint(), d.Uvarint()}
	g.Bin, g.batch, g.Title = cluster.Ino(d.Uvarint()), d.Uvarint(), d.String(MaxJobText)
	if d.Len() > 0 {
		g.Covered = d.Uvarint()
	}
	return g, format == deletionFormat && d.Done() == nil
}

// Kind returns KindDeleteEntries.
func (DeleteEntries) Kind() fsm.Kind { return KindDeleteEntries }

// AppendTo appends the command's encoding to dst.
func (c DeleteEntries) AppendTo(dst []byte) []byte {
	dst = codec.AppendUint64(appendJobKey(dst, c.Fence.JobKey), c.Fence.Digest)
	dst = codec.AppendBool(append(dst, byte(c.Cause)), c.Overwrite)
	dst = codec.AppendString(codec.AppendString(codec.AppendString(dst, c.Title), c.Reason), c.Path)
	dst = appendUvarints(dst, uint64(c.Root), uint64(c.Trash), c.Batch, c.Version, uint64(c.Before), uint64(len(c.Entries)))
	for _, e := range c.Entries {
		dst = appendUvarints(codec.AppendString(dst, e.Path), uint64(e.Ino), uint64(e.Dir), e.Fingerprint)
	}
	if c.UnitSize != (Usage{}) || c.FreesQuota { // two options alone would look like a size
		dst = appendUvarints(dst, c.UnitSize.Inodes, c.UnitSize.Bytes)
	}
	return optionSparesSeals.appendIf(optionFreesQuota.appendIf(dst, c.FreesQuota), c.SparesSeals)
}

func (c *DeleteEntries) decode(d *codec.Dec) {
	c.Fence = SpecFence{decodeJobKey(d), d.Uint64()}
	c.Cause, c.Overwrite = DeletionCause(d.Uint8()), d.Bool()
	c.Title, c.Reason, c.Path = d.String(MaxJobText), d.String(MaxJobText), d.String(MaxRemovalPath)
	c.Root, c.Trash, c.Batch = cluster.Ino(d.Uvarint()), cluster.Time(d.Uvarint()), d.Uvarint()
	c.Version, c.Before = d.Uvarint(), cluster.Time(d.Uvarint())
	n, left := d.Count(4), MaxDoomedBytes
	if n > MaxDoomedEntries {
		d.Fail()
		return
	}
	for range n {
		e := DoomedEntry{d.String(left), cluster.Ino(d.Uvarint()), cluster.Ino(d.Uvarint()), d.Uvarint()}
		c.Entries, left = append(c.Entries, e), left-len(e.Path)
	}
	if d.Len() > 1 { // a single byte is the option
		c.UnitSize = Usage{Inodes: d.Uvarint(), Bytes: d.Uvarint()}
		c.FreesQuota = optionFreesQuota.take(d)
		if c.UnitSize == (Usage{}) && !c.FreesQuota {
			d.Fail()
		}
	}
	c.SparesSeals = optionSparesSeals.take(d)
}

// Kind returns KindChangeGuard.
func (ChangeGuard) Kind() fsm.Kind { return KindChangeGuard }

// AppendTo appends the command's encoding to dst.
func (c ChangeGuard) AppendTo(dst []byte) []byte {
	dst = codec.AppendString(append(appendJobKey(dst, c.JobKey), byte(c.Change)), c.Title)
	return appendUvarints(dst, c.Share.Doomed, c.Share.Total)
}

func (c *ChangeGuard) decode(d *codec.Dec) {
	c.JobKey, c.Change, c.Title = decodeJobKey(d), GuardChange(d.Uint8()), d.String(MaxJobText)
	c.Share = DeletionShare{d.Uvarint(), d.Uvarint()}
}

// Kind returns KindRestoreEntries.
func (RestoreEntries) Kind() fsm.Kind { return KindRestoreEntries }

// AppendTo appends the command's encoding to dst.
func (c RestoreEntries) AppendTo(dst []byte) []byte {
	dst = appendUvarints(dst, uint64(c.Bin), uint64(c.From), uint64(c.To), uint64(len(c.Entries)))
	for _, e := range c.Entries {
		dst = codec.AppendString(codec.AppendString(dst, e.Name), e.As)
	}
	return optionMovesLinks.appendIf(dst, c.MovesLinks)
}

func (c *RestoreEntries) decode(d *codec.Dec) {
	c.Bin, c.From, c.To = cluster.Ino(d.Uvarint()), cluster.Ino(d.Uvarint()), cluster.Ino(d.Uvarint())
	n := d.Count(2)
	if n > MaxRestoredEntries {
		d.Fail()
		return
	}
	for range n {
		c.Entries = append(c.Entries, RestoredEntry{d.String(cluster.MaxName), d.String(cluster.MaxName)})
	}
	c.MovesLinks = optionMovesLinks.take(d)
}

// Kind returns KindSizeRemoval.
func (SizeRemoval) Kind() fsm.Kind { return KindSizeRemoval }

// AppendTo appends the command's encoding to dst.
func (c SizeRemoval) AppendTo(dst []byte) []byte {
	dst = appendUvarints(dst, uint64(c.Ino), c.Size.Inodes, c.Size.Bytes)
	if len(c.Files) > 0 {
		dst = codec.AppendUvarint(dst, uint64(c.Removed))
	}
	for _, f := range c.Files {
		dst = appendUvarints(dst, uint64(f.Ino), uint64(f.Names))
	}
	return dst
}

func (c *SizeRemoval) decode(d *codec.Dec) {
	c.Ino, c.Size.Inodes, c.Size.Bytes = cluster.Ino(d.Uvarint()), d.Uvarint(), d.Uvarint()
	if d.Len() == 0 {
		return
	}
	c.Removed = cluster.Time(d.Uvarint())
	for len(c.Files) == 0 || d.Len() > 0 && d.Err() == nil && len(c.Files) < MaxRemovedFiles {
		c.Files = append(c.Files, RemovedFile{cluster.Ino(d.Uvarint()), d.Uvarint32()})
	}
}
