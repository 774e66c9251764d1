package vfs

import (
	"errors"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/mutation"
)

// Dirty data is overtaken when another writer replaces any of its bytes in the stored file. Its client may have
// died long before, so it must never be committed. But it can also be the newer data, because the other
// writer may have buffered its own for longer. Only the clients can decide that. So the front-end drops the file's
// dirty data and changes the file's write verifier: a live client sends its writes again, and a dead one does not.
//
// No flush misses a change. Its command names an applied index, whose events have all been delivered, and is
// proposed only if none of them has dropped the data. The state machine checks the rest of the log
// (volume/replaced.go). Resending ends, because a file that keeps being overtaken gets stable writes (losses.contended).

// errOvertaken ends a flush whose data may not be committed.
var errOvertaken = errors.New("vfs: another node has changed the file")

// maxRefusals is how often a command is refused for changes that turn out to be harmless, before its data
// counts as overtaken. A flush therefore ends however busy its file is.
const maxRefusals = 16

// An arrival is a write that waits for space in the buffer. It can be overtaken like dirty data.
type arrival struct {
	off, end uint64
	writer   cluster.WriterID
	drops    uint64 // dirtyFile.drops when it arrived
}

// arrive registers a write of n bytes at off, until leave.
func (h *dirtyFile) arrive(writer cluster.WriterID, off, n uint64) arrival {
	h.mu.Lock()
	defer h.mu.Unlock()
	a := arrival{off: off, end: off + n, writer: writer, drops: h.drops.Load()}
	h.arrivals = append(h.arrivals, a)
	return a
}

func (h *dirtyFile) leave(a arrival) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if i := slices.Index(h.arrivals, a); i >= 0 {
		h.arrivals = slices.Delete(h.arrivals, i, i+1)
	}
}

// overtakenBy reports whether e is another writer's change of bytes that h is going to commit. The caller holds h.mu.
func (h *dirtyFile) overtakenBy(e volume.EventReplaced) bool {
	dirty := h.active.Overlaps(e.Off, e.End) || h.flushing.Overlaps(e.Off, e.End)
	if dirty && h.stamp.writer != e.Writer {
		return true
	}
	return slices.ContainsFunc(h.arrivals, func(a arrival) bool {
		return a.writer != e.Writer && a.off < e.End && e.Off < a.end
	})
}

// replaced drops the dirty data that e overtakes. It runs in the apply goroutine.
func (wb *writeBuffer) replaced(e volume.EventReplaced) {
	h := wb.dirty.get(e.Ino, false)
	if h == nil {
		return
	}
	defer wb.dirty.put(h)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.overtakenBy(e) && mutation.DropOvertaken.Holds() {
		wb.dropOvertaken(h)
	}
}

// restored drops the dirty data that may have been overtaken by the commands that a Raft snapshot has
// skipped. heard is the index of the last events before it.
func (wb *writeBuffer) restored(heard uint64) {
	for _, h := range wb.dirty.all() {
		h.mu.Lock()
		if wb.View.MayBeReplaced(h.ino, max(heard, h.applied)) && mutation.DropOvertaken.Holds() {
			wb.dropOvertaken(h)
		}
		h.mu.Unlock()
		wb.dirty.put(h)
	}
}

// dropOvertaken drops all of the file's writes that are not committed. A flush in progress changes
// the verifier itself, because its last command may have come first. The caller holds h.mu.
func (wb *writeBuffer) dropOvertaken(h *dirtyFile) {
	if !h.active.Empty() || len(h.arrivals) > 0 {
		wb.askToResend(h)
	}
	if !h.active.Empty() || !h.flushing.Empty() {
		h.withdraw()
	}
	wb.dropActive(h)
	h.flushing, h.arrivals, h.kill = nil, nil, killNone
	h.drops.Add(1)
}

// askToResend changes the write verifier of h's file.
func (wb *writeBuffer) askToResend(h *dirtyFile) {
	wb.losses.addOvertaken(h.ino)
	wb.cfg.Logger.Debug("another node has changed a file; discarding its unstable data so that clients resend it", "volume", wb.Name, "inode", h.ino)
}

// withdraw notes that data which clients could read is overtaken. The caller holds h.mu.
func (h *dirtyFile) withdraw() {
	h.withdrawn = true
	h.stamp.withdraw()
}

// coverWithdrawn makes the stored change attribute reach every value that was shown for overtaken data. Mostly,
// the other writer's change has done that. Unlike advanceChange, it keeps the modification time, which
// belongs to that writer. The caller has acquired h.
func (wb *writeBuffer) coverWithdrawn(h *dirtyFile) error {
	a, behind := h.storedBehind(wb.View)
	if !behind {
		return nil
	}
	err := wb.touch(volume.SetAttr{Ino: h.ino, Attr: SetAttr{Mask: cluster.SetAtime, Atime: a.Atime}, CheckCtime: true, Ctime: a.Ctime})
	if errors.Is(err, cluster.ECONFLICT) {
		return nil // the next flush looks at the new attributes
	}
	if err == nil {
		h.mu.Lock()
		h.withdrawn = false
		h.mu.Unlock()
	}
	return err
}

// storedBehind returns the stored attributes, and whether they have yet to cover withdrawn data.
func (h *dirtyFile) storedBehind(view volume.View) (Attr, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.withdrawn {
		return Attr{}, false
	}
	a, ok := view.Inode(h.ino)
	h.withdrawn = ok && volume.ShownChange(&a) < h.stamp.change
	return a, h.withdrawn
}

// proposeUnlessOvertaken executes a command of batch b, or fails with errOvertaken.
func (w *committer) proposeUnlessOvertaken(b *batch, c volume.CommitExtents) (uint64, error) {
	guarded := w.cfg.guardsCommits()
	if !guarded {
		// The state machine cannot check yet, so leave it as little of the log as possible.
		if err := w.replica.strictFor(NewRequest(w.base, Cred{}), b.ino); err != nil {
			return 0, err
		}
	}
	for range maxRefusals {
		if guarded {
			c.Seen, c.Listed = w.Group.Applied(), true
		}
		if b.overtaken() { // after reading the index
			break
		}
		index, _, err := b.session.Propose(w.base, c)
		if !errors.Is(err, cluster.ECONFLICT) {
			return index, err
		}
		if err := w.Group.WaitApplied(w.base, index); err != nil {
			return 0, err
		}
	}
	return 0, errOvertaken
}

func (c *Config) guardsCommits() bool { return c.Level() >= volume.FeatureGuardedCommits.Level }
