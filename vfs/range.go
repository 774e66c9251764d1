package vfs

import (
	"math"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// Seek implements FS.
func (s *System) Seek(r *Request, f File, off uint64, what SeekWhat) (uint64, error) {
	m, _, err := s.regularMount(r, f)
	if err != nil {
		return 0, err
	}
	if f.Control() {
		return m.inodes.controlOf(f).seek(f, off, what)
	}
	a, err := m.inodes.get(r, f)
	if err != nil {
		return 0, err
	}
	if off >= a.Size {
		return 0, cluster.ENXIO
	}
	view, err := m.replica.viewOf(f)
	if err != nil {
		return 0, err
	}
	if what == SeekHole && view.Dense(f.Ino) {
		return a.Size, m.replica.confirm(f, nil)
	}
	next, data := off, false // everything before next is data; data means that next is in an extent
	view.Extents(f.Ino, off, a.Size, func(e *volume.Extent) bool {
		if what == SeekData {
			next, data = e.Off, true
			return false
		}
		if e.Off > next {
			return false
		}
		next = e.End()
		return true
	})
	if err := m.replica.confirm(f, nil); err != nil {
		return 0, err
	}
	if what == SeekData && !data {
		return 0, cluster.ENXIO
	}
	return min(next, a.Size), nil // the end of a file is a hole
}

// Allocate implements FS.
func (s *System) Allocate(r *Request, f File, off, n uint64) error {
	c, err := s.begin(r, f)
	if err != nil {
		return err
	}
	if _, done, err := c.executed(volume.KindPunch); done {
		return err
	}
	m, _, err := s.regularMount(r, f)
	if err != nil {
		return err
	}
	if off > cluster.MaxFileSize || n > cluster.MaxFileSize-off {
		return cluster.EFBIG
	}
	a, err := m.inodes.get(r, f)
	if err != nil {
		return err
	}
	kill := killFor(&r.cred, &a)
	if n > 0 && off+n <= a.Size && kill.apply(a.Mode) != a.Mode {
		// Only the set-id bits change. A punch beyond the maximum file size has just that
		// effect.
		return c.punch(volume.Punch{Ino: f.Ino, Off: cluster.MaxFileSize, Len: 1}, kill)
	}
	if off+n <= a.Size && c.origin.IsZero() {
		// A request with an origin needs a command even so, to store its result. Otherwise a
		// replay could extend the file after the request's later operations.
		return nil
	}
	return c.punch(volume.Punch{Ino: f.Ino, Off: off, Len: n, Extend: true}, kill)
}

// Deallocate implements FS.
func (s *System) Deallocate(r *Request, f File, off, n uint64) error {
	c, err := s.begin(r, f)
	if err != nil {
		return err
	}
	before, done, err := c.resume(volume.KindPunch)
	if done {
		return err
	}
	m, a, err := s.regularMount(r, f)
	if err != nil {
		return err
	}
	if n == 0 {
		return nil
	}
	n = min(n, math.MaxUint64-off)
	if before.More && before.Done > off {
		n = min(n, before.Done-off)
	}
	if err := m.steps.begin(r, f.Ino); err != nil {
		return err
	}
	defer m.steps.end(f.Ino)
	return c.punch(volume.Punch{Ino: f.Ino, Off: off, Len: n}, killFor(&r.cred, &a))
}

// punch repeats a bounded Punch until the whole range is done.
func (c *call) punch(p volume.Punch, kill setIDKill) error {
	p.KillPriv, p.KillSetGID = kill.priv(), kill.setGID()
	p.CountReserved = true
	for {
		res, err := c.step(p)
		if err != nil || !res.More {
			return err
		}
		if res.Done <= p.Off || res.Done-p.Off >= p.Len {
			return cluster.EINTERNAL
		}
		// Everything from Done on is finished. Scanning it again would cost as much as all
		// earlier steps.
		p.Len = res.Done - p.Off
	}
}

// step executes one step of a bounded command, and remembers the attributes after the last step.
func (c *call) step(b fsm.Body) (volume.AttrResult, error) {
	body, err := c.propose(b)
	if err != nil {
		return volume.AttrResult{}, err
	}
	c.origin.Step++
	res, err := volume.DecodeAttrResult(body)
	if err == nil && !res.More {
		c.remember(&res.Attr)
	}
	return res, err
}

// Clone implements FS.
//
// A clone of over 4,096 extents can stop part-way if its source is truncated. A large clone over existing data can
// exceed a quota, if other writers use up the quota meanwhile.
func (s *System) Clone(r *Request, src File, srcOff uint64, dst File, dstOff, n uint64) error {
	if src.Volume != dst.Volume || src.Control() {
		return cluster.EXDEV
	}
	c, err := s.begin(r, dst)
	if err != nil {
		return err
	}
	before, done, err := c.resume(volume.KindClone)
	if done {
		return err
	}
	m, _, err := s.regularMount(r, src)
	if err != nil {
		return err
	}
	target, err := m.inodes.regular(r, dst)
	if err != nil {
		return err
	}
	kill := killFor(&r.cred, &target)
	if n == 0 {
		a, err := m.inodes.get(r, src)
		if err != nil {
			return err
		}
		if srcOff > a.Size {
			return cluster.EINVAL
		}
		if n = a.Size - srcOff; n == 0 {
			return c.cloneNothing(volume.Clone{
				Snapshot: src.Snapshot, Src: src.Ino, Dst: dst.Ino, SrcOff: srcOff, DstOff: dstOff, KillPriv: kill.priv(), KillSetGID: kill.setGID(),
			})
		}
	}
	if before.Done == 0 && src != dst && m.replica.hasImported(src, srcOff, n) {
		return cluster.EXDEV // a clone would depend on someone else's object, whatever its class says
	}
	overwrites := before.Done > 0 || m.replica.hasData(dst.Ino, dstOff, n)
	if before.Done == 0 {
		if err := m.admission.clone(r, src, srcOff, dst, dstOff, n); err != nil {
			return err
		}
	}
	if err := m.steps.begin(r, dst.Ino); err != nil {
		return err
	}
	defer m.steps.end(dst.Ino)
	for base := before.Done; base < n; {
		res, err := c.step(volume.Clone{
			Snapshot: src.Snapshot, Src: src.Ino, Dst: dst.Ino, SrcOff: srcOff + base, DstOff: dstOff + base, Len: n - base,
			KillPriv: kill.priv(), KillSetGID: kill.setGID(), Base: base,
			OverQuota: base > 0 && overwrites,
		})
		if err != nil || !res.More {
			return err
		}
		if res.Done <= base || res.Done >= n {
			return cluster.EINTERNAL
		}
		base = res.Done
	}
	return nil
}

// cloneNothing executes a clone of an empty range, so that its result is stored. Otherwise a
// replay could clone data after the request's later operations. If the source has grown in the
// meantime, the new data is cloned.
func (c *call) cloneNothing(b volume.Clone) error {
	if c.origin.IsZero() {
		return nil
	}
	res, err := c.step(b)
	if err == nil && res.More {
		err = cluster.EAGAIN
	}
	return err
}

// hasData reports whether a live file has an extent in the n bytes from off.
func (rep *replica) hasData(ino Ino, off, n uint64) (found bool) {
	if off < cluster.MaxFileSize {
		rep.View.Extents(ino, off, off+min(n, cluster.MaxFileSize-off), func(*volume.Extent) bool {
			found = true
			return false
		})
	}
	return found
}

// hasImported reports whether a range of a file has data that only an imported object holds.
func (rep *replica) hasImported(f File, off, n uint64) (found bool) {
	if off > cluster.MaxFileSize || !slices.ContainsFunc(rep.View.RemoteUsage(), func(u volume.RemoteUsage) bool { return u.Imported > 0 }) {
		return false
	}
	view, err := rep.viewOf(f)
	if err != nil {
		return false // the snapshot is gone
	}
	view.Extents(f.Ino, off, off+min(n, cluster.MaxFileSize-off), func(e *volume.Extent) bool {
		if volume.WasImported(e.Blob) {
			b, _ := rep.View.Blob(e.Blob)
			found = b.Kind == volume.Imported
		}
		return !found
	})
	return found
}
