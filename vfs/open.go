package vfs

import (
	"context"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/vfs/writer"
)

// An openTable tracks this front-end's open files, and the unlinked files that it must still
// report on. An unlinked file lives while it has a recorded state, and until every front-end has
// either recorded its opens or released the file.
type openTable struct {
	wake wait.Signal   // signals that there are files to report on
	busy chan struct{} // holds a token while opens are recorded

	mu      sync.Mutex
	open    map[Ino]int
	gone    map[Ino]struct{} // unlinked and open here: the opens must be recorded
	release map[Ino]struct{} // unlinked and not open here: queued for release, or being released
	look    bool             // events may have been missed
}

// maxRelease is how many files one command releases.
const maxRelease = 1000

func (t *openTable) init() {
	t.wake, t.busy = wait.NewSignal(), make(chan struct{}, 1)
	t.open = make(map[Ino]int)
	t.gone = make(map[Ino]struct{})
	t.release = make(map[Ino]struct{})
	t.look = true
}

// unlinked records that a file has lost its last name.
func (t *openTable) unlinked(ino Ino) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.open[ino] > 0 {
		t.gone[ino] = struct{}{}
		t.wake.Notify()
		return
	}
	t.queueRelease(ino)
}

// queueRelease queues a file for release. The caller holds t.mu.
func (t *openTable) queueRelease(ino Ino) {
	t.release[ino] = struct{}{}
	if len(t.release) >= maxRelease {
		t.wake.Notify()
	}
}

// answered removes the files whose opens have been recorded.
func (t *openTable) answered(inos []volume.FileStates) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range inos {
		delete(t.gone, inos[i].Ino)
	}
}

func (t *openTable) lookAll() {
	t.mu.Lock()
	t.look = true
	t.mu.Unlock()
}

// add counts an open, unless the file is being released. A file that is already open here, as
// after a handoff, does not count as released.
func (t *openTable) add(ino Ino) (released, first bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, ok := t.release[ino]; ok && t.open[ino] == 0 {
		return true, false
	}
	t.open[ino]++
	return false, t.open[ino] == 1
}

// readd counts an open of a file that is being released but is kept alive otherwise, and reports
// whether it is the first.
func (t *openTable) readd(ino Ino) (first bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.open[ino]++
	return t.open[ino] == 1
}

// has reports whether the file is open here.
func (t *openTable) has(ino Ino) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.open[ino] > 0
}

// all returns the files that are open here.
func (t *openTable) all() []Ino {
	t.mu.Lock()
	defer t.mu.Unlock()
	inos := make([]Ino, 0, len(t.open))
	for ino := range t.open {
		inos = append(inos, ino)
	}
	return inos
}

// remove ends one open, and reports whether it was the last.
func (t *openTable) remove(ino Ino) (last bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.open[ino]
	if n > 1 {
		t.open[ino] = n - 1
		return false
	}
	delete(t.open, ino)
	if _, ok := t.gone[ino]; ok {
		delete(t.gone, ino)
		t.queueRelease(ino)
	}
	return true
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
		// The file was unlinked before this open was counted. It survives if its creation
		// recorded an open, or if it is kept for the clients of a fenced front-end.
		kept := m.View.HeldOver(f.Ino)
		m.View.States(f.Ino, func(s *volume.State) bool {
			kept = kept || s.Kind == volume.StateOpen
			return !kept
		})
		if !kept {
			return cluster.ESTALE
		}
		first = m.opens.readd(f.Ino)
	}
	a, err := m.attr(r, f)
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
	}
	return err
}

// Close implements FS.
func (s *System) Close(f File) {
	m, err := s.mount(f)
	if err != nil || !f.Live() {
		return
	}
	if m.opens.remove(f.Ino) && m.dirty.any() {
		m.flushSoon(f.Ino)
	}
}

// releaseUnlinked releases the unlinked files that are not open here, and records the opens of
// those that are.
func (m *mount) releaseUnlinked() {
	session, err := m.writer.Session(m.base)
	if err != nil {
		return
	}
	m.lookForUnlinked(session)
	m.recordGone(session)
	for m.base.Err() == nil {
		m.opens.mu.Lock()
		inos := make([]Ino, 0, min(len(m.opens.release), maxRelease))
		for ino := range m.opens.release {
			if len(inos) == maxRelease {
				break
			}
			inos = append(inos, ino)
		}
		m.opens.mu.Unlock()
		if len(inos) == 0 {
			return
		}
		slices.Sort(inos) // key order is cheaper to apply
		index, _, err := session.Propose(m.base, volume.ReleaseUnlinked{Inos: inos})
		if err != nil {
			if session.Fenced() {
				m.fenced(session)
			}
			m.opens.lookAll()
			return
		}
		m.executed(index)
		// Until this node has applied it, an Open could still find the file.
		if m.Group.WaitApplied(m.base, index) != nil {
			return
		}
		m.opens.mu.Lock()
		for _, ino := range inos {
			delete(m.opens.release, ino)
		}
		m.opens.mu.Unlock()
	}
}

// recordGone records the opens of unlinked files that are open here.
func (m *mount) recordGone(session *writer.Session) {
	m.opens.mu.Lock()
	gone := make([]Ino, 0, len(m.opens.gone))
	for ino := range m.opens.gone {
		gone = append(gone, ino)
	}
	m.opens.mu.Unlock()
	// Files that fail stay in the table and are retried.
	_, _ = m.recordOpens(m.base, session, gone)
}

// recordOpens records the opens of unlinked files, which ends this front-end's hold on them. It
// skips the files that are being handed off and returns their number. They stay alive as long as
// this front-end does not report on them.
func (m *mount) recordOpens(ctx context.Context, session *writer.Session, inos []Ino) (left int, err error) {
	if len(inos) == 0 {
		return 0, nil
	}
	if err := m.opens.begin(ctx); err != nil {
		return 0, err
	}
	defer m.opens.end()
	for part := range slices.Chunk(inos, maxRelease) {
		var files []volume.FileStates
		for _, ino := range part {
			a, ok := m.View.Inode(ino)
			if !ok {
				continue
			}
			states, leaving := m.openStates(m.file(&a))
			if leaving {
				left++
				continue
			}
			fs := volume.FileStates{Ino: ino}
			for _, st := range states {
				fs.States = append(fs.States, *storedState(&st))
			}
			if len(fs.States) > 0 {
				files = append(files, fs)
			}
		}
		if len(files) == 0 {
			continue
		}
		index, _, err := session.Propose(m.base, volume.PutStates{Files: files})
		if err != nil {
			if session.Fenced() {
				m.fenced(session)
			}
			return left, err
		}
		m.executed(index)
		m.opens.answered(files)
	}
	return left, nil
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

// lookForUnlinked scans for unlinked files that wait for this front-end, if it may have missed
// their events: at startup, or after a Raft snapshot replaced its state.
func (m *mount) lookForUnlinked(session *writer.Session) {
	m.opens.mu.Lock()
	look := m.opens.look
	m.opens.look = false
	m.opens.mu.Unlock()
	if !look {
		return
	}
	m.View.Unlinked(func(u volume.Unlinked) bool {
		for _, id := range u.Holders {
			if id == session.ID() {
				m.opens.unlinked(u.Ino)
			}
		}
		return true
	})
}
