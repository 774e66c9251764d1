package vfs

import "sync/atomic"

// A mirrorGate holds back the readers of files that a mirror is switching to its next
// backup, so that they never see a mixture. Other volumes pay one atomic load.
type mirrorGate struct{ enabled atomic.Bool }

// refresh enables the gate if the volume is a mirror. It is never disabled, so calls may race.
func (g *mirrorGate) refresh(m *mount) {
	if _, ok := m.View.Mirror(); ok {
		g.enabled.Store(true)
	}
}

// switching reports whether the reader of an inode must retry.
func (m *mount) switching(a *Attr) bool { return m.mirror.enabled.Load() && m.View.Switching(a) }

// immutable is View.Immutable with one lookup less, unless the volume has been a mirror.
func (m *mount) immutable(ino Ino) bool {
	if m.mirror.enabled.Load() {
		return m.View.Immutable(ino)
	}
	return m.View.UnderSeal(ino)
}
