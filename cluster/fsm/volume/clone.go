package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/mutation"
)

// The bounds of one Clone.
const (
	MaxClone      = 16384   // extents
	maxCloneBytes = 8 << 20 // bytes of inline extents, which are copied
)

// applyClone runs Clone (RFC 7862 §15.13).
func applyClone(tx *fsm.Tx, _ *fsm.Envelope, c *Clone, dst []byte) ([]byte, cluster.Errno) {
	from, src, errno := cloneSource(tx, c)
	if errno != cluster.OK {
		return dst, errno
	}
	to, errno := loadFile(tx, c.Dst)
	if errno != cluster.OK {
		return dst, errno
	}
	to.overQuota = c.OverQuota
	return cloneFrom(tx, from, src, to, c, dst)
}

// cloneSource returns the source of c, and the reader that has its extents.
func cloneSource(tx *fsm.Tx, c *Clone) (fsm.Reader, inode, cluster.Errno) {
	if c.Snapshot == 0 {
		src, errno := loadFile(tx, c.Src)
		return tx, src, errno
	}
	at, err := View{Reader: tx}.At(c.Snapshot)
	if err != nil {
		return nil, inode{}, cluster.ESTALE
	}
	src, ok := loadInode(at.Reader, c.Src)
	switch {
	case !ok || src.Nlink == 0:
		return nil, src, cluster.ESTALE
	case src.Type != cluster.TypeRegular:
		return nil, src, cluster.EINVAL
	}
	return at.Reader, src, cluster.OK
}

// cloneFrom runs Clone with a source whose extents are in from.
func cloneFrom(tx *fsm.Tx, from fsm.Reader, src, to inode, c *Clone, dst []byte) ([]byte, cluster.Errno) {
	if c.SrcOff > src.Size || c.Len > src.Size-c.SrcOff {
		return dst, cluster.EINVAL
	}
	length := c.Len
	if length == 0 {
		length = src.Size - c.SrcOff
	}
	if c.DstOff > cluster.MaxFileSize || length > cluster.MaxFileSize-c.DstOff {
		return dst, cluster.EFBIG
	}
	if c.Src == c.Dst && c.Snapshot == 0 && c.SrcOff < c.DstOff+length && c.DstOff < c.SrcOff+length && length > 0 {
		return dst, cluster.EINVAL
	}
	if length == 0 {
		return AttrResult{Attr: to.Attr, Done: c.Base}.AppendTo(dst), cluster.OK
	}
	step := length
	if (tx.Kind() == KindClone || tx.Kind() == KindIfUnchanged) && level6Rules(tx) { // a restore has chosen its own step
		step = c.stepLength(tx, src.fileMap(), &to, length)
	}
	exts, done := sourceExtents(from, src.fileMap(), c.SrcOff, c.SrcOff+step)
	m := beginMap(tx, &to)
	m.hole(c.DstOff, c.DstOff+done)
	for i := range exts {
		e := &exts[i]
		e.Off = e.Off - c.SrcOff + c.DstOff
		m.putExtent(e)
		to.unreserve(tx, e.Off, e.End())
		m.delta += int64(e.Len)
		if !e.inline() && mutation.CloneRefs.Holds() {
			m.led.share(e.Blob, int64(e.Len), c.Dst)
		}
	}
	if done > 0 {
		to.Size = max(to.Size, c.DstOff+done)
	}
	for i := range exts {
		m.markExtent(to.Size, &exts[i])
	}
	if errno := m.end(&to.Attr); errno != cluster.OK {
		return dst, errno
	}
	mode := ClearSetID(to.Mode, c.KillPriv, c.KillSetGID)
	return written(tx, &to, mode, AttrResult{More: done < length, Done: c.Base + done}, dst)
}

// stepLength returns how many of length bytes one command clones, so that it meets at most
// MaxPunch extents of each file, old versions of the source and reservations of the target.
func (c *Clone) stepLength(tx *fsm.Tx, src fileMap, to *inode, length uint64) uint64 {
	if c.Snapshot != 0 {
		// The source's reader also visits the versions that are not in the snapshot.
		length = (&restoreScan{Reader: tx}).extentWindow(src, c.SrcOff, c.SrcOff+length) - c.SrcOff
	} else {
		length = extentsEnd(tx, src, c.SrcOff, c.SrcOff+length) - c.SrcOff
	}
	end := extentsEnd(tx, to.fileMap(), c.DstOff, c.DstOff+length)
	if to.Reserved > 0 {
		if list := reservations(tx, to.fileMap(), c.DstOff, end, MaxPunch+1); len(list) > MaxPunch {
			end = list[MaxPunch].off
		}
	}
	return end - c.DstOff
}

// extentsEnd returns the end of the longest start of [off, end) with at most MaxPunch extents.
func extentsEnd(r fsm.Reader, f fileMap, off, end uint64) uint64 {
	n := 0
	ascendExtents(r, f, off, end, func(e *Extent) bool {
		if n++; n > MaxPunch {
			end = min(end, e.Off)
		}
		return n <= MaxPunch
	})
	return end
}

// sourceExtents returns the extents of f in [off, end), clipped to that range and limited to
// what one command clones. done is the length of the range from off that they cover, including
// holes.
func sourceExtents(r fsm.Reader, f fileMap, off, end uint64) (exts []Extent, done uint64) {
	done = end - off
	inline := 0
	ascendExtents(r, f, off, end, func(e *Extent) bool {
		if e.Off >= end {
			return false
		}
		if len(exts) == MaxClone || inline > maxCloneBytes {
			done = e.Off - off
			return false
		}
		c := e.cut(off, end)
		if c.inline() {
			c.Bytes = append([]byte(nil), c.Bytes...)
			inline += len(c.Bytes)
		}
		exts = append(exts, c)
		return true
	})
	return exts, done
}
