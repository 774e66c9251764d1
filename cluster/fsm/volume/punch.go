package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// MaxPunch is the most extents that one Punch frees.
const MaxPunch = 4096

// applyPunch runs Punch. A hole is clipped to the end of the file and does not change its size.
func applyPunch(tx *fsm.Tx, _ *fsm.Envelope, c *Punch, dst []byte) ([]byte, cluster.Errno) {
	n, errno := loadFile(tx, c.Ino)
	if errno != cluster.OK {
		return dst, errno
	}
	if c.Len == 0 {
		return dst, cluster.EINVAL
	}
	c.CountReserved = c.CountReserved || level6Rules(tx)
	if c.Extend {
		if c.Off > cluster.MaxFileSize || c.Len > cluster.MaxFileSize-c.Off {
			return dst, cluster.EFBIG
		}
		if c.Reserve {
			return applyReserve(tx, c, &n, dst)
		}
		if c.Off+c.Len <= n.Size {
			return AttrResult{Attr: n.Attr}.AppendTo(dst), cluster.OK
		}
		n.Size = c.Off + c.Len
		return written(tx, &n, ClearSetID(n.Mode, c.KillPriv, c.KillSetGID), AttrResult{}, dst)
	}
	end := n.Size
	if c.Off < end && c.Len < end-c.Off {
		end = c.Off + c.Len
	}
	var r AttrResult
	if c.Off < end {
		from := c.stepStart(tx, &n, end)
		if from > c.Off {
			r.More, r.Done = true, from
		}
		m := beginMap(tx, &n)
		m.hole(from, end)
		n.unreserve(tx, from, end)
		if errno := m.end(&n.Attr); errno != cluster.OK {
			return dst, errno
		}
	}
	return written(tx, &n, ClearSetID(n.Mode, c.KillPriv, c.KillSetGID), r, dst)
}

// countRecords returns how many extents, and optionally reservations, overlap [off, end).
// It stops counting each kind above limit.
func (n *inode) countRecords(r fsm.Reader, off, end uint64, reserved bool, limit int) int {
	records := countExtents(r, n.fileMap(), off, end, limit)
	if reserved && n.Reserved > 0 {
		records += len(reservations(r, n.fileMap(), off, end, limit+1))
	}
	return records
}

// stepStart returns the offset from which c handles [c.Off, end) of n, so that the rest of
// the range has at most MaxPunch records. Keys can only be scanned upwards, so it bisects.
func (c *Punch) stepStart(r fsm.Reader, n *inode, end uint64) uint64 {
	const limit = MaxPunch
	count := func(from uint64) int { return n.countRecords(r, from, end, c.CountReserved, limit) }
	// Only a file with very many records needs the bisection.
	if count(c.Off) <= limit {
		return c.Off
	}
	lo, hi := c.Off, end // too many records from lo, few enough from hi
	const enough = 4     // stop once a step has limit/enough records
	for hi-lo > 1 {
		mid := lo + (hi-lo)/2
		records := count(mid)
		if records > limit {
			lo = mid
			continue
		}
		hi = mid
		if records >= limit/enough {
			break
		}
	}
	return hi
}

// countExtents returns how many extents overlap [off, end), or limit+1 if they
// are more than limit.
func countExtents(r fsm.Reader, f fileMap, off, end uint64, limit int) int {
	n := 0
	ascendExtents(r, f, off, end, func(e *Extent) bool {
		if e.Off >= end {
			return false
		}
		n++
		return n <= limit
	})
	return n
}
