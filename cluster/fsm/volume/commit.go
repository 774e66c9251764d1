package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/internal/mutation"
)

// CommitExtents makes written data visible. No other command commits a client's writes.
// It fails with ERETRY if it would replace more than cluster.MaxInline extents and reservations.
// The caller then commits the data in inline pieces.
type CommitExtents struct {
	Ino   cluster.Ino
	Mtime cluster.Time // 0: the envelope's time
	// KillPriv clears set-user-id and set-group-id, as a write by an
	// unprivileged user does.
	KillPriv bool
	Blobs    []NewBlob
	Extents  []NewExtent // in order; later ones cover earlier ones
	// KillSetGID clears set-group-id even without group execute permission, as a
	// write by a user outside the file's group does.
	KillSetGID bool
	// ReportBefore requests AttrResult.Before.
	ReportBefore bool
	// Layout, if set, makes the command fail with ECONFLICT if that layout has ended or
	// an extent is fenced.
	Layout WriteLayout
	// MarkWindows makes the volume mark windows for packing from now on.
	MarkWindows bool
	// Joined names the WRITEs whose data the command has, instead of its envelope's origin. The command fails
	// with ERETRY if one of them was executed before.
	Joined fsm.Origins
	// BufferedCommit is zero, except in old logs.
	BufferedCommit
}

// Kind returns KindCommitExtents.
func (CommitExtents) Kind() fsm.Kind { return KindCommitExtents }

// AppendTo appends the command's encoding to dst.
func (c CommitExtents) AppendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, uint64(c.Ino))
	dst = codec.AppendUint64(dst, uint64(c.Mtime))
	dst = appendFlags(dst, c.KillPriv, c.KillSetGID)
	dst = appendNewBlobs(dst, c.Blobs)
	dst = appendNewExtents(dst, c.Extents)
	dst = optionBefore.appendIf(dst, c.ReportBefore)
	if c.Layout != (WriteLayout{}) {
		dst = c.Layout.AppendTo(append(dst, byte(optionLayout)))
	}
	dst = c.BufferedCommit.appendOptions(dst)
	if len(c.Joined) > 0 {
		dst = c.Joined.AppendTo(append(dst, byte(optionJoined)))
	}
	return optionWindows.appendIf(dst, c.MarkWindows)
}

// decode leaves the bytes of extents aliasing the command.
func (c *CommitExtents) decode(d *codec.Dec) {
	c.Ino = cluster.Ino(d.Uvarint())
	c.Mtime = cluster.Time(d.Uint64())
	c.KillPriv, c.KillSetGID = decodeFlags(d)
	c.Blobs = decodeNewBlobs(d)
	c.Extents = decodeNewExtents(d)
	c.ReportBefore = optionBefore.take(d)
	if optionLayout.take(d) {
		c.Layout.decode(d)
	}
	c.BufferedCommit.decodeOptions(d)
	if optionJoined.take(d) {
		c.Joined.Decode(d)
	}
	c.MarkWindows = optionWindows.take(d)
}

// EventGrown reports that a commit has made a file longer, and that the file has holes.
type EventGrown struct{ Ino cluster.Ino }

// applyCommit runs CommitExtents. The safety of the data path rests on its checks. The engine
// has already verified that the writer is not fenced and that the command is not a repetition.
func applyCommit(tx *fsm.Tx, env *fsm.Envelope, c *CommitExtents, dst []byte) ([]byte, cluster.Errno) {
	w, ok := tx.Writer(env.Writer)
	if !ok {
		return dst, cluster.EINVAL
	}
	if !tx.ExecuteFor(c.Joined) {
		return dst, cluster.ERETRY
	}
	n, errno := loadFile(tx, c.Ino)
	if errno != cluster.OK {
		return dst, errno
	}
	if !layoutPermits(tx, c) || c.missesChange(tx, &n) {
		return dst, cluster.ECONFLICT
	}
	for i := range c.Blobs {
		if errno := checkNewBlob(tx, &w, &c.Blobs[i]); errno != cluster.OK {
			return dst, errno
		}
	}
	if n.replacesTooMuch(tx, c.Extents) {
		return dst, cluster.ERETRY
	}
	if c.MarkWindows {
		beginWindowMarks(tx)
	}
	size := n.Size
	for _, x := range c.Extents {
		size = max(size, x.Off+uint64(x.Len))
	}
	old := n.Attr
	m := beginMap(tx, &n)
	if !m.led.enter(c.Blobs) {
		m.abandon()
		return dst, cluster.EINVAL
	}
	for i := range c.Extents {
		x := &c.Extents[i]
		if errno := m.checkNewExtent(x); errno != cluster.OK {
			m.abandon()
			return dst, errno
		}
		e := Extent{Off: x.Off, Len: x.Len, Blob: x.Blob, BlobOff: x.BlobOff, Bytes: x.Bytes}
		m.put(&e)
		m.markExtent(size, &e)
		n.unreserve(tx, e.Off, e.End())
	}
	n.Size = m.size
	if errno := m.end(&n.Attr); errno != cluster.OK {
		return dst, errno
	}
	if n.Size > old.Size && n.Used < n.Size {
		tx.Publish(EventGrown{Ino: n.Ino})
	}
	n.modify(tx)
	if c.Mtime != 0 {
		n.Mtime = c.Mtime
	}
	c.replayBuffered(tx, &old, &n)
	res := AttrResult{Before: old.Stamp(), HasBefore: c.ReportBefore}
	return storeWritten(tx, &n, ClearSetID(n.Mode, c.KillPriv, c.KillSetGID), res, dst)
}

// maxReplace is the most extents and reservations that one CommitExtents replaces. Each has at
// least one byte, so a single inline extent is always within it.
const maxReplace = cluster.MaxInline

// replacesTooMuch reports whether extents overlap more than maxReplace records of n.
func (n *inode) replacesTooMuch(tx *fsm.Tx, extents []NewExtent) bool {
	var overwritten uint64
	for _, x := range extents {
		if x.Off < n.Size {
			overwritten += uint64(x.Len)
		}
	}
	if min(overwritten, n.Used) <= maxReplace || !level6Rules(tx) {
		return false
	}
	left := maxReplace
	for _, x := range extents {
		if x.Off < n.Size && left >= 0 {
			left -= n.countRecords(tx, x.Off, x.Off+uint64(x.Len), true, left)
		}
	}
	return left < 0
}

// checkNewBlob checks whether a blob may be committed. ERETRY makes the front-end write its
// bytes again under a new id.
func checkNewBlob(tx *fsm.Tx, w *fsm.Writer, b *NewBlob) cluster.Errno {
	if b.Len == 0 || b.Len > cluster.MaxBlob {
		return cluster.EINVAL
	}
	if !unusedID(tx, w, b.ID) {
		return cluster.ERETRY
	}
	if mutation.NotGarbage.Holds() && hasSetBlob(tx, prefixGarbage, b.Set, b.ID) {
		return cluster.ERETRY
	}
	// Only the members at the epoch of the put hold the blob.
	set, ok := loadSet(tx, b.Set)
	if !ok || set.Closed {
		return cluster.ERETRY
	}
	if mutation.BlobEpoch.Holds() && set.Epoch != b.Epoch {
		return cluster.ERETRY
	}
	if mutation.SetWritable.Holds() && set.State != Writable {
		return cluster.ERETRY
	}
	return cluster.OK
}

// unusedID reports whether a writer may still commit data under id.
func unusedID(tx *fsm.Tx, w *fsm.Writer, id cluster.BlobID) bool {
	// A blob of another writer, or below the low-water mark, may be deleted at any time, because
	// garbage collection would not wait for this commit.
	if mutation.OwnBlob.Holds() && id.Writer() != w.ID || mutation.LowWater.Holds() && id.Counter() < w.LowWater {
		return false
	}
	// A blob is committed once: afterwards only Clone adds references.
	return mutation.BlobOnce.Broken() || !wasBlob(tx, id)
}

// checkNewExtent checks that an extent is well-formed, and is inline or refers to a blob of the
// same command. Only Clone can share an existing blob.
func (m *mapper) checkNewExtent(x *NewExtent) cluster.Errno {
	if x.Len == 0 {
		return cluster.EINVAL
	}
	if x.Off > cluster.MaxFileSize || uint64(x.Len) > cluster.MaxFileSize-x.Off {
		return cluster.EFBIG
	}
	if x.Blob == 0 {
		if x.Len > cluster.MaxInline || len(x.Bytes) != int(x.Len) {
			return cluster.EINVAL
		}
		return cluster.OK
	}
	i := m.led.find(x.Blob)
	if mutation.NewBlob.Holds() && (i < 0 || m.led.entries[i].fresh == nil) {
		return cluster.EINVAL
	}
	if i >= 0 && mutation.BlobBounds.Holds() {
		if b := m.led.entries[i].fresh; b != nil && (x.BlobOff > b.Len || x.Len > b.Len-x.BlobOff) {
			return cluster.EINVAL
		}
	}
	return cluster.OK
}

// loadFile returns the inode of a regular file. A file that is ready to be reaped counts as
// gone, because anything added to it now would leak.
func loadFile(tx *fsm.Tx, ino cluster.Ino) (inode, cluster.Errno) {
	n, ok := loadInode(tx, ino)
	switch {
	case !ok:
		return n, cluster.ESTALE
	case n.Type == cluster.TypeDirectory:
		return n, cluster.EISDIR
	case n.Type != cluster.TypeRegular:
		return n, cluster.EINVAL
	case n.Nlink == 0 && mutation.Reaped.Holds() && !isHeld(tx, ino):
		return n, cluster.ESTALE
	}
	return n, cluster.OK
}

// written stores n after a change of its data and appends the result r with
// its attributes.
func written(tx *fsm.Tx, n *inode, mode uint32, r AttrResult, dst []byte) ([]byte, cluster.Errno) {
	n.modify(tx)
	return storeWritten(tx, n, mode, r, dst)
}

// storeWritten is written for an inode that has its new times.
func storeWritten(tx *fsm.Tx, n *inode, mode uint32, r AttrResult, dst []byte) ([]byte, cluster.Errno) {
	n.Mode = mode
	n.queueWritten(tx)
	storeInode(tx, n)
	r.Attr = n.Attr
	return r.AppendTo(dst), cluster.OK
}
