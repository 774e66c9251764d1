package vfs

import (
	"math"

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
	if f.Live() {
		if err := m.flush(r, f.Ino); err != nil {
			return 0, err
		}
	}
	a, err := m.inode(r, f)
	if err != nil {
		return 0, err
	}
	if off >= a.Size {
		return 0, cluster.ENXIO
	}
	view, err := m.viewOf(f)
	if err != nil {
		return 0, err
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
	if err := m.confirm(f, nil); err != nil {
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
	if err := m.flush(r, f.Ino); err != nil {
		return err
	}
	a, err := m.inode(r, f)
	if err != nil {
		return err
	}
	kill := s.killFor(&r.cred, &a)
	if n > 0 && off+n <= a.Size && kill.apply(a.Mode) != a.Mode {
		// Only the set-id bits change. A punch beyond the maximum file size has just that
		// effect.
		return m.punch(&c, volume.Punch{Ino: f.Ino, Off: cluster.MaxFileSize, Len: 1}, kill)
	}
	if off+n <= a.Size && c.origin.IsZero() {
		// A request with an origin needs a command even so, to store its result. Otherwise a
		// replay could extend the file after the request's later operations.
		return nil
	}
	return m.punch(&c, volume.Punch{Ino: f.Ino, Off: off, Len: n, Extend: true}, kill)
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
	if err := m.flush(r, f.Ino); err != nil {
		return err
	}
	if n == 0 {
		return nil
	}
	n = min(n, math.MaxUint64-off)
	if before.More && before.Done > off {
		n = min(n, before.Done-off)
	}
	if err := m.beginSteps(r, f.Ino); err != nil {
		return err
	}
	defer m.endSteps(f.Ino)
	return m.punch(&c, volume.Punch{Ino: f.Ino, Off: off, Len: n}, s.killFor(&r.cred, &a))
}

// punch repeats a bounded Punch until the whole range is done.
func (m *mount) punch(c *call, p volume.Punch, kill setIDKill) error {
	p.KillPriv, p.KillSetGID = kill.priv(), kill.setGID()
	p.CountReserved = m.sys.cfg.Level() >= cluster.Level5
	for {
		res, err := m.step(c, p)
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
func (m *mount) step(c *call, b fsm.Body) (volume.AttrResult, error) {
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
func (s *System) Clone(r *Request, src File, srcOff uint64, dst File, dstOff, n uint64) error {
	if src.Volume != dst.Volume {
		return cluster.EXDEV
	}
	if !src.Live() && s.cfg.Level() < cluster.Level5 {
		return cluster.ENOTSUP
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
	target, err := m.regular(r, dst)
	if err != nil {
		return err
	}
	kill := s.killFor(&r.cred, &target)
	for _, f := range []File{src, dst} {
		if !f.Live() {
			continue
		}
		if err := m.flush(r, f.Ino); err != nil {
			return err
		}
	}
	if n == 0 {
		a, err := m.inode(r, src)
		if err != nil {
			return err
		}
		if srcOff > a.Size {
			return cluster.EINVAL
		}
		if n = a.Size - srcOff; n == 0 {
			return m.cloneNothing(&c, volume.Clone{
				Snapshot: src.Snapshot, Src: src.Ino, Dst: dst.Ino, SrcOff: srcOff, DstOff: dstOff, KillPriv: kill.priv(), KillSetGID: kill.setGID(),
			})
		}
	}
	if before.Done == 0 && src != dst && m.hasImported(src, srcOff, n) {
		return cluster.EXDEV // a clone would depend on someone else's object, whatever its class says
	}
	overwrites := before.Done > 0 || m.hasData(dst.Ino, dstOff, n)
	if before.Done == 0 {
		if err := m.admitClone(r, src, srcOff, dst, dstOff, n); err != nil {
			return err
		}
	}
	if err := m.beginSteps(r, dst.Ino); err != nil {
		return err
	}
	defer m.endSteps(dst.Ino)
	for base := before.Done; base < n; {
		res, err := m.step(&c, volume.Clone{
			Snapshot: src.Snapshot, Src: src.Ino, Dst: dst.Ino, SrcOff: srcOff + base, DstOff: dstOff + base, Len: n - base,
			KillPriv: kill.priv(), KillSetGID: kill.setGID(), Base: base,
			OverQuota: base > 0 && overwrites && s.cfg.Level() >= cluster.Level6,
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
func (m *mount) cloneNothing(c *call, b volume.Clone) error {
	if c.origin.IsZero() {
		return nil
	}
	res, err := m.step(c, b)
	if err == nil && res.More {
		err = cluster.EAGAIN
	}
	return err
}
