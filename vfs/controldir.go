package vfs

import (
	"errors"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A controlDir is the ControlDir of a live directory. Reads of it are linearizable.
type controlDir struct {
	*inodeReader
	parent File
}

// controlOf returns the controlDir that f is, is in, or has.
func (in *inodeReader) controlOf(f File) controlDir { return controlDir{in, f.At(0)} }

// offersControl reports whether name is that of a ControlDir for r.
func (r *Request) offersControl(name string) bool {
	return name == ControlDir && r.control.Enabled
}

// isControlName reports whether name in dir leads r to a ControlDir. Nobody can create such a name:
// `mkdir -p` tries to, and in a shared directory it would let a user show false reports to the others.
func (m *mount) isControlName(r *Request, dir File, name string) bool {
	if !r.offersControl(name) {
		return false
	}
	f, _, err := m.names.lookup(r, dir, name)
	return err == nil && f.IsControlDir()
}

// current returns the attributes of the parent.
func (d controlDir) current(r *Request) (Attr, error) {
	if err := d.replica.strict(r); err != nil {
		return Attr{}, err
	}
	return d.get(r, d.parent)
}

// listable is current for a user who may list the parent. That is the permission for all of a ControlDir.
func (d controlDir) listable(r *Request) (Attr, error) {
	parent, err := d.current(r)
	if err == nil && !volume.Allowed(&parent, &r.cred, volume.MayRead|volume.MayExec) {
		return Attr{}, cluster.EACCES
	}
	return parent, err
}

// attr returns the attributes of f. A subdirectory has them even while it does not exist, because a seal can
// fail before the client's mkdir has fetched them.
func (d controlDir) attr(r *Request, f File) (Attr, error) {
	parent, err := d.current(r)
	if err != nil {
		return Attr{}, err
	}
	return d.describe(&parent, f), nil
}

// describe gives f a new change attribute and ctime each time, so that no client answers from its cache.
func (d controlDir) describe(parent *Attr, f File) Attr {
	now := d.controlTime()
	a := Attr{
		Ino: parent.Ino, Gen: parent.Gen, Parent: parent.Ino, Class: parent.Class, UID: parent.UID, GID: parent.GID,
		Type: cluster.TypeDirectory, Mode: 0o755, Size: 4096, Nlink: 1,
		Atime: now, Mtime: now, Ctime: now, Btime: parent.Btime, Change: uint64(now),
	}
	if e := f.controlEntry(); e.report {
		a.Type, a.Mode, a.Size = cluster.TypeRegular, 0o444, uint64(Report(e.name).Size())
		a.Used = a.Size
	}
	return a
}

// controlTime returns the cluster's time, but never the same value twice.
func (e *env) controlTime() cluster.Time {
	for {
		last := e.lastControlTime.Load()
		next := max(last+1, int64(e.cfg.Now()))
		if e.lastControlTime.CompareAndSwap(last, next) {
			return cluster.Time(next)
		}
	}
}

// rootedSeal returns the seal whose root is the parent, unless that is ending.
func (d controlDir) rootedSeal(parent *Attr) (volume.Seal, bool) {
	s, _ := d.View.Seal(parent.Seal)
	return s, s.Dir == parent.Ino && s.State.Active() && !sealIsEnding(&s)
}

func sealIsEnding(s *volume.Seal) bool { return s.State == volume.Unsealing && !s.Reopening }

// exists reports whether the ControlDir has the entry f now.
func (d controlDir) exists(parent *Attr, f File) bool {
	e := f.controlEntry()
	if e.name == ControlSeal {
		_, sealed := d.rootedSeal(parent)
		return sealed
	}
	return e.report || e.setting != 0 && e.setting.Merge(parent.Class, e.class) == parent.Class
}

// lookup finds a name in dir, which is the ControlDir or one of its empty subdirectories.
func (d controlDir) lookup(r *Request, dir File, name string) (File, Attr, error) {
	parent, err := d.listable(r)
	if err != nil {
		return File{}, Attr{}, err
	}
	f, known := controlNamed(dir, name)
	if !dir.IsControlDir() || !known || !d.exists(&parent, f) {
		return File{}, Attr{}, cluster.ENOENT
	}
	return f, d.describe(&parent, f), nil
}

// list is ReadDir of the ControlDir or one of its subdirectories.
func (d controlDir) list(r *Request, dir File, cookie uint64, attrs bool, fn func(*Dirent) bool) (eof bool, _ error) {
	parent, err := d.listable(r)
	if err != nil || !dir.IsControlDir() {
		return err == nil, err
	}
	for i, entry := range controlEntries {
		f := dir.At(firstControl + SnapshotID(i))
		e := Dirent{Cookie: uint64(i) + 2, Name: entry.name, File: f, MountedOn: f.ID()}
		if e.Cookie <= cookie || !entry.listed() || !d.exists(&parent, f) {
			continue
		}
		a := d.describe(&parent, f)
		e.Type = a.Type
		if attrs {
			e.Attr = &a
		}
		if !fn(&e) {
			return false, nil
		}
	}
	return true, nil
}

// access returns the rights of r's user on f.
func (d controlDir) access(r *Request, f File) (uint32, error) {
	parent, err := d.listable(r)
	switch {
	case errors.Is(err, cluster.EACCES):
		return 0, nil
	case err != nil:
		return 0, err
	case f.controlEntry().report:
		return AccessRead, nil
	case f.IsControlDir() && mayControl(r, &parent):
		return AccessRead | AccessLookup | AccessModify | AccessExtend | AccessDelete, nil
	}
	return AccessRead | AccessLookup, nil
}

// mayControl reports whether r may make changes in the ControlDir of a directory.
func mayControl(r *Request, dir *Attr) bool { return volume.Owner(dir, &r.cred) && !r.control.Squashed }

// read computes a report, and returns a range of it.
func (d controlDir) read(r *Request, f File, off uint64, n int) (Data, error) {
	e := f.controlEntry()
	if !e.report {
		return Data{}, cluster.EISDIR
	}
	if _, err := d.listable(r); err != nil {
		return Data{}, err
	}
	size := uint64(Report(e.name).Size())
	if off >= size || n == 0 {
		return Data{EOF: off >= size}, nil
	}
	call, err := d.call(r, e.name)
	if err != nil {
		return Data{}, err
	}
	call.Count = n
	text, err := d.cfg.Control.Report(r.ctx, call)
	if err != nil {
		return Data{}, err
	}
	end := min(off+uint64(n), size)
	return Data{Bufs: [][]byte{text[off:end]}, N: int(end - off), EOF: end == size}, nil
}

// seek is Seek in a report, which has no holes.
func (d controlDir) seek(f File, off uint64, what SeekWhat) (uint64, error) {
	switch size := uint64(Report(f.controlEntry().name).Size()); {
	case off >= size:
		return 0, cluster.ENXIO
	case what == SeekHole:
		return size, nil
	}
	return off, nil
}

// call describes r for the Controller.
func (d controlDir) call(r *Request, name string) (ControlCall, error) {
	if !r.offersControl(ControlDir) {
		return ControlCall{}, cluster.ESTALE
	}
	cred := r.cred
	cred.GIDs = slices.Clone(cred.GIDs) // a report can outlive the request
	return ControlCall{Cred: cred, Client: r.control.Client, Dir: d.parent, Name: name, Payer: r.control.Payer}, nil
}
