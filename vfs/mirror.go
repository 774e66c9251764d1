package vfs

import "sync/atomic"

// A mirrorGate holds back the readers of files that a mirror is switching to its next
// backup, so that they never see a mixture. Other volumes pay one atomic load.
type mirrorGate struct {
	*env
	enabled atomic.Bool
}

// refresh enables the gate if the volume is a mirror. It is never disabled, so calls may race.
func (g *mirrorGate) refresh() {
	if _, ok := g.View.Mirror(); ok {
		g.enabled.Store(true)
	}
}

// switching reports whether the reader of an inode must retry.
func (g *mirrorGate) switching(a *Attr) bool { return g.enabled.Load() && g.View.Switching(a) }

// immutable is View.Immutable with one lookup less, unless the volume has been a mirror.
func (g *mirrorGate) immutable(ino Ino) bool {
	if g.enabled.Load() {
		return g.View.Immutable(ino)
	}
	return g.View.UnderSeal(ino)
}

// mirrored reports whether the volume is a mirror that has not been promoted.
func (g *mirrorGate) mirrored() bool {
	if !g.enabled.Load() {
		return false
	}
	_, ok := g.View.Mirror()
	return ok
}
