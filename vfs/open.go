package vfs

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/wait"
)

// An openTable tracks this front-end's open files, and the unlinked files that it must still
// report on. An unlinked file lives while it has a recorded state, and until every front-end has
// either recorded its opens or released the file.
type openTable struct {
	wake wait.Signal   // signals that there are files to report on
	busy chan struct{} // holds a token while opens are recorded

	files     sharded[openFiles]
	releasing atomic.Int32 // files in all release sets
	look      atomic.Bool  // events may have been missed
}

// openFiles is one shard of an openTable.
type openFiles struct {
	open    map[Ino]int
	gone    map[Ino]struct{} // unlinked and open here: the opens must be recorded
	release map[Ino]struct{} // unlinked and not open here: queued for release, or being released
}

// maxRelease is how many files one command releases. Clients wait while it is applied.
const maxRelease = 128

func newOpenTable() *openTable {
	t := &openTable{wake: wait.NewSignal(), busy: make(chan struct{}, 1)}
	t.look.Store(true)
	for files := range t.files.each() {
		*files = openFiles{open: map[Ino]int{}, gone: map[Ino]struct{}{}, release: map[Ino]struct{}{}}
	}
	return t
}

// unlinked records that a file has lost its last name.
func (t *openTable) unlinked(ino Ino) {
	s := t.files.lock(ino)
	defer s.Unlock()
	if s.part.open[ino] > 0 {
		s.part.gone[ino] = struct{}{}
		t.wake.Notify()
		return
	}
	t.queueRelease(&s.part, ino)
}

// queueRelease queues a file for release. The caller has locked its shard.
func (t *openTable) queueRelease(files *openFiles, ino Ino) {
	if _, ok := files.release[ino]; ok {
		return
	}
	files.release[ino] = struct{}{}
	if t.releasing.Add(1) == maxRelease { // beyond that, the unlinkReporter is already at work
		t.wake.Notify()
	}
}

// hasFullBatch reports whether enough files are queued for release to fill a command.
func (t *openTable) hasFullBatch() bool { return t.releasing.Load() >= maxRelease }

// answered removes the files whose opens have been recorded.
func (t *openTable) answered(inos []volume.FileStates) {
	for i := range inos {
		s := t.files.lock(inos[i].Ino)
		delete(s.part.gone, inos[i].Ino)
		s.Unlock()
	}
}

func (t *openTable) lookAll() { t.look.Store(true) }

// add counts an open, unless the file is being released. A file that is already open here, as
// after a handoff, does not count as released.
func (t *openTable) add(ino Ino) (released, first bool) {
	s := t.files.lock(ino)
	defer s.Unlock()
	if _, ok := s.part.release[ino]; ok && s.part.open[ino] == 0 {
		return true, false
	}
	s.part.open[ino]++
	return false, s.part.open[ino] == 1
}

// readd counts an open of a file that is being released but is kept alive otherwise, and reports
// whether it is the first.
func (t *openTable) readd(ino Ino) (first bool) {
	s := t.files.lock(ino)
	defer s.Unlock()
	s.part.open[ino]++
	return s.part.open[ino] == 1
}

// has reports whether the file is open here.
func (t *openTable) has(ino Ino) bool {
	s := t.files.lock(ino)
	defer s.Unlock()
	return s.part.open[ino] > 0
}

// all returns the files that are open here.
func (t *openTable) all() (inos []Ino) {
	for files := range t.files.each() {
		inos = slices.AppendSeq(inos, maps.Keys(files.open))
	}
	return inos
}

// remove ends one open.
func (t *openTable) remove(ino Ino) {
	s := t.files.lock(ino)
	defer s.Unlock()
	n := s.part.open[ino]
	if n > 1 {
		s.part.open[ino] = n - 1
		return
	}
	delete(s.part.open, ino)
	if _, ok := s.part.gone[ino]; ok {
		delete(s.part.gone, ino)
		t.queueRelease(&s.part, ino)
	}
}

// begin waits until no opens are being recorded, and excludes others until end.
func (t *openTable) begin(ctx context.Context) error {
	select {
	case t.busy <- struct{}{}:
		return nil
	case <-ctx.Done():
		return again("waiting for opens to be recorded", ctx.Err())
	}
}

func (t *openTable) end() { <-t.busy }

// recorded waits for the opens that are being recorded. A state that was dropped before then
// would reappear, and never be dropped again.
func (t *openTable) recorded(ctx context.Context) error {
	err := t.begin(ctx)
	if err == nil {
		t.end()
	}
	return err
}

func (t *openTable) inherit(inos []Ino) {
	for _, ino := range inos {
		t.readd(ino)
	}
}

// releasable returns at most maxRelease of the files that are queued for release.
func (t *openTable) releasable() (inos []Ino) {
	for files := range t.files.each() {
		inos = append(inos, someKeys(files.release, maxRelease-len(inos))...)
	}
	return inos
}

// released removes files whose release has been applied.
func (t *openTable) released(inos []Ino) {
	for _, ino := range inos {
		s := t.files.lock(ino)
		if _, ok := s.part.release[ino]; ok {
			delete(s.part.release, ino)
			t.releasing.Add(-1)
		}
		s.Unlock()
	}
}

// unrecorded returns the unlinked files whose opens must be recorded.
func (t *openTable) unrecorded() (inos []Ino) {
	for files := range t.files.each() {
		inos = slices.AppendSeq(inos, maps.Keys(files.gone))
	}
	return inos
}

// takeLook reports whether events may have been missed since its last call.
func (t *openTable) takeLook() bool { return t.look.Swap(false) }

// someKeys returns at most n arbitrary members of a set.
func someKeys[K comparable](set map[K]struct{}, n int) []K {
	keys := make([]K, 0, min(len(set), n))
	for k := range set {
		if len(keys) == n {
			break
		}
		keys = append(keys, k)
	}
	return keys
}

// Open implements FS.
func (s *System) Open(r *Request, f File) error {
	if !f.Live() {
		return s.admitReader(r, f, false)
	}
	if f == Root {
		return cluster.EISDIR
	}
	m, err := s.mount(f)
	if err != nil {
		return err
	}
	// Count the open first, so that a concurrent unlink finds the file open.
	released, first := m.opens.add(f.Ino)
	if released {
		// The file was unlinked before this open was counted. It survives if it has a recorded
		// open, a delegation or an Aside, or if it is kept for the clients of a fenced front-end.
		kept := len(m.View.Asides(f.Ino)) > 0 || m.View.HeldOver(f.Ino)
		m.View.States(f.Ino, func(s *volume.State) bool {
			kept = kept || s.Kind == volume.StateOpen || s.Kind == volume.StateDelegation
			return !kept
		})
		if !kept {
			return cluster.ESTALE
		}
		first = m.opens.readd(f.Ino)
	}
	a, err := m.inodes.attr(r, f)
	if err == nil {
		err = isRegular(&a)
	}
	if err == nil && a.Nlink == 0 {
		// The unlinked file still exists, so somebody has it open. This may be a client that
		// returns to an open which its previous front-end did not record. Record it now, even if
		// other opens already are.
		switch {
		case m.View.Held(f.Ino):
			m.opens.unlinked(f.Ino)
		case first:
			err = cluster.ESTALE
		}
	}
	if err != nil {
		m.opens.remove(f.Ino)
		return err
	}
	m.touches.opened(&a)
	return nil
}

// Close implements FS.
func (s *System) Close(f File) {
	m, err := s.mount(f)
	if err != nil || !f.Live() {
		return
	}
	m.touches.closing(f.Ino)
	m.opens.remove(f.Ino)
}
