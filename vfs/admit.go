package vfs

import (
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// admitCapacity refuses a write for which the disks have no space, before it is buffered.
// It reports whether the write goes to a reservation, and so may exceed the watermark.
func (m *mount) admitCapacity(r *Request, a *Attr, off, n uint64) (reserved bool, _ error) {
	s := m.sys
	if n == 0 {
		return false, nil
	}
	if m.metadataFull() {
		return false, errMetadataFull
	}
	// Small files stay in the metadata, like names.
	full := func() bool {
		return off+n > volume.InlineLimit && (s.cfg.NoSpace != nil && s.cfg.NoSpace(m.ID, a.Class) || s.reservedAway(m.ID, a.Class, n))
	}
	wasFull := full()
	if wasFull {
		if err := m.strict(r); err != nil { // another node may have changed the reservations
			return false, err
		}
	} else if s.reservedFor(a.Class.Disk) == 0 {
		return false, nil
	}
	reserved = m.View.ReservedIn(a.Ino, off, off+n) > 0 && m.View.Unallocated(a.Ino, off, off+n) == 0
	if wasFull && !reserved && full() { // the read index may have released reservations
		return false, fmt.Errorf("vfs: disks are full; delete files or add disks: %w", cluster.ENOSPC)
	}
	return reserved, nil
}

// A quotaAdmission is the decision of admitQuota. It must be released after the write.
type quotaAdmission struct {
	direct bool // the write must be committed before its reply
	file   *dirtyFile
	bytes  int64
}

func (q quotaAdmission) release(m *mount) {
	if h := q.file; h != nil {
		h.mu.Lock()
		h.admitted -= q.bytes
		h.mu.Unlock()
		m.dirty.put(h)
	}
}

// admitQuota anticipates the state machine, which alone enforces quotas. It refuses a write
// that cannot fit before its blobs are stored. In a relaxed file, it allows buffering only
// while this node's dirty data fits, so that WRITE normally gets the error and not COMMIT.
func (m *mount) admitQuota(r *Request, a *Attr, off, n uint64) (quotaAdmission, error) {
	left, quota := m.headroom(a.Ino)
	if n == 0 || quota == (volume.QuotaKey{}) {
		return quotaAdmission{}, nil
	}
	if a.Class.Consistency == cluster.Relaxed {
		h := m.dirty.get(a.Ino, true)
		h.mu.Lock()
		h.quota = quota
		h.admitted += int64(n)
		h.mu.Unlock()
		buffered := quotaAdmission{file: h, bytes: int64(n)}
		if left/2 > uint64(m.sys.cfg.HeldTotal) || m.dirtyFits(a.Ino, quota) {
			return buffered, nil
		}
		buffered.release(m)
		// Acknowledged data has the first claim, and must not be committed over this write.
		m.dirty.under(quota, func(h *dirtyFile, _ int64) { _ = m.flushFile(r, h, true) })
		if err := m.flush(r, a.Ino); err != nil {
			return quotaAdmission{}, err
		}
		left, _ = m.headroom(a.Ino)
	}
	if n > left {
		if err := m.strict(r); err != nil {
			return quotaAdmission{}, err
		}
		if left, _ = m.headroom(a.Ino); m.View.Unallocated(a.Ino, off, off+n) > left {
			m.quotas.refused(r, a.Ino)
			return quotaAdmission{}, cluster.EDQUOT
		}
	}
	return quotaAdmission{direct: true}, nil
}

// dirtyFits reports whether this node's dirty data under a file's quota fits into it.
func (m *mount) dirtyFits(ino Ino, quota volume.QuotaKey) bool {
	var sum int64
	m.dirty.under(quota, func(_ *dirtyFile, bytes int64) { sum += bytes })
	left, _ := m.headroom(ino) // last: a flush turns dirty data into usage
	return uint64(sum) <= left
}

// under calls fn for the files that a quota limits, with their dirty and admitted bytes.
func (t *dirtyTable) under(quota volume.QuotaKey, fn func(h *dirtyFile, bytes int64)) {
	for _, h := range t.all() {
		h.mu.Lock()
		match, bytes := h.quota == quota, h.charged+h.admitted
		h.mu.Unlock()
		if match {
			fn(h, bytes)
		}
		t.put(h)
	}
}

// exceptQuota drops EDQUOT from the result of a flush that only orders another operation,
// such as a truncation. The writer learns of the refusal from the write verifier.
func exceptQuota(err error) error {
	if errors.Is(err, cluster.EDQUOT) {
		return nil
	}
	return err
}
