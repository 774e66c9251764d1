package vfs

import (
	"context"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/internal/twogen"
	"github.com/hawserfs/hawser/internal/wait"
)

// A client sends the WRITEs of a growing file in parallel, and with pNFS to several nodes. A WRITE that overtakes
// another leaves a gap, which is a hole that is about to be filled. Committing all WRITEs in order would
// limit a file to one WRITE for each commit, so only the two requests that a gap would harm wait for it:
//
//   - a read of the gap, which would return zeros to a program that follows the file;
//   - a write beyond a gap that the quota has no room to fill. The hole would stay, and a download that is
//     resumed from the file's size would be corrupt.
//
// Both look only at the replica, so it does not matter which node has the missing WRITE. A sparse file has
// holes too, so a read waits only while the file is growing, and only if its client is not the writer.

const (
	// minGap and maxGap bound the missing bytes of a file whose holes count as gaps.
	minGap = 256 << 10
	maxGap = 256 << 20
	// fullWrite is the largest WRITE of Linux, in bytes.
	fullWrite = 1 << 20
	gapPoll   = 2 * time.Millisecond
	// A write waits longer than a read, because the hole that it would leave is permanent. It gives up when the
	// file has not grown for writePatience times Config.GapWait, or after writeLimit times that setting.
	writePatience = 5
	writeLimit    = 20
	// sparsePause is how long a user's requests wait for no gap after one of them has waited in vain.
	sparsePause    = time.Minute
	maxSparseUsers = 4096
	maxSparseFiles = 4096
)

// A gapWaiter holds requests until a gap is filled. It cannot tell a gap from a hole of a sparse file,
// so it bounds the time that each user loses.
//
// A READ waits for a gap for up to a second. Near the end of a quota, a WRITE waits for those before it for up to
// 20 s, unless none is committed for 5 s. A sparse file that is being written can look like a gap. After a wait in
// vain, that user's reads or writes in the volume do not wait on that node for a minute.
//
// A reader can still get zeros if a WRITE is over a second late, or if less than 256 KiB or more than 256 MiB are
// missing. A file can keep a hole after ENOSPC or a client's crash, if several files reach one quota together, or
// if its WRITEs stall for 5 s near the end of a quota.
//
// With less than 1 MiB left in a quota, a write beyond the end of a file is refused unless the hole before it
// would fit too. That keeps an interrupted download free of holes.
type gapWaiter struct {
	*env
	mu     sync.Mutex
	paused twogen.Map[uint32, time.Time] // until when, by user id
}

// await waits until look reports that the gap is filled. It gives up after limit, or when the number of
// stored bytes that look returns has stayed the same for patience.
func (g *gapWaiter) await(r *Request, patience, limit time.Duration, look func() (stored uint64, filled bool)) {
	defer r.trace.Enter(r.trace.Enter(optrace.Writes))
	ctx, cancel := context.WithTimeout(r.ctx, limit)
	defer cancel()
	stored, filled := look()
	grown := time.Now()
	for !filled {
		if time.Since(grown) >= patience || !wait.Sleep(ctx, gapPoll) {
			g.pause(r)
			return
		}
		before := stored
		stored, filled = look()
		if stored != before {
			grown = time.Now()
		}
	}
}

func (g *gapWaiter) pause(r *Request) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.paused.PutBounded(r.cred.UID, time.Now().Add(sparsePause), maxSparseUsers)
}

// mayWait reports whether await may be called for r.
func (g *gapWaiter) mayWait(r *Request) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	until, _ := g.paused.Get(r.cred.UID)
	return g.cfg.GapWait > 0 && time.Now().After(until)
}

// recentWrites remembers the files with holes that have grown, and which clients have written to such files
// through this node. It forgets both after writeLimit times Config.GapWait, when no WRITE can still be missing.
type recentWrites struct {
	*env
	mu    sync.Mutex
	times twogen.Map[fileWriter, time.Time]
}

// A fileWriter is a file and a client that has written to it. The client 0 stands for the file's growth.
type fileWriter struct {
	ino    Ino
	client uint64
}

func (w *recentWrites) note(key fileWriter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.times.PutBounded(key, time.Now(), maxSparseFiles)
}

func (w *recentWrites) has(key fileWriter) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	at, ok := w.times.Get(key)
	return ok && time.Since(at) < writeLimit*w.cfg.GapWait
}

func (w *recentWrites) noteGrowth(ino Ino) { w.note(fileWriter{ino: ino}) }

// noteWriter records the client of a write at offset off, if the file has holes or is getting one.
func (w *recentWrites) noteWriter(r *Request, a *Attr, off uint64) {
	if r.client != 0 && missingBelow(a, max(a.Size, off)) > 0 {
		w.note(fileWriter{ino: a.Ino, client: r.client})
	}
}

// growing reports whether a file with holes may have grown recently.
func (w *recentWrites) growing(a *Attr) bool {
	eventsPending := a.Change > w.Group.Applied()
	return eventsPending || w.has(fileWriter{ino: a.Ino})
}

// writtenBy reports whether a client has a file open for writing, or has just written to it. Such
// a client reads its own unfinished WRITEs from its cache.
func (w *recentWrites) writtenBy(ino Ino, client uint64) (writes bool) {
	if client == 0 {
		return false
	}
	w.View.StatesOf(ino, client, func(s *volume.State) { writes = writes || s.Access&volume.ShareWrite != 0 })
	return writes || w.has(fileWriter{ino: ino, client: client})
}

// missingBelow returns how many bytes below an offset a file lacks, if it has none beyond that offset.
func missingBelow(a *Attr, off uint64) uint64 { return off - min(off, a.Used) }

// awaitGaps waits for the holes that a read has met, if they look like gaps: they are near the end of a file that has
// just been written, that is otherwise dense, and whose size comes from a write. It reports whether to read again.
func (fr *fileReader) awaitGaps(r *Request, a *Attr, holes []Hole) bool {
	missing := missingBelow(a, a.Size)
	if len(holes) == 0 || missing < minGap || missing > maxGap {
		return false
	}
	ino, last := a.Ino, holes[len(holes)-1]
	off, end := holes[0].Off, last.Off+last.Len
	nearEnd := end < a.Size && a.Size-end <= maxGap
	recent := time.Duration(fr.cfg.Now()-a.Ctime).Abs() < fr.cfg.GapWait
	if !nearEnd || !recent || !fr.gaps.mayWait(r) || fr.View.Unallocated(ino, a.Size-1, a.Size) > 0 {
		return false
	}
	if !fr.recentWrites.growing(a) || fr.recentWrites.writtenBy(ino, r.client) {
		return false
	}
	fr.gaps.await(r, fr.cfg.GapWait, fr.cfg.GapWait, func() (uint64, bool) { return 0, fr.View.Unallocated(ino, off, end) == 0 })
	return true
}

// inOrder makes a growing file reach its quota without a hole. A write that does not fit together with the missing
// bytes before it lets the writes of those bytes go first. They use up the quota until less than a full WRITE is left.
// A shorter write, such as the file's last, could still fit, and so is refused if it would leave a hole that does not.
//
// It reports whether the room in the quota may have changed from left.
func (ad *admission) inOrder(r *Request, a *Attr, off, n, left uint64) (changed bool, err error) {
	ino, end := a.Ino, off+n
	if missing := missingBelow(a, off); end <= a.Size || missing == 0 || missing+n <= left {
		return false, nil
	}
	if left >= fullWrite && (missingBelow(a, off) > maxGap || !ad.gaps.mayWait(r)) {
		return false, nil
	}
	if err := ad.replica.strict(r); err != nil {
		return false, err
	}
	var stored Attr
	ad.gaps.await(r, writePatience*ad.cfg.GapWait, writeLimit*ad.cfg.GapWait, func() (uint64, bool) {
		// The file is read twice, so that its size belongs to the same state as the room.
		before, _ := ad.View.Inode(ino)
		left, _ = ad.replica.headroom(ino)
		stored, _ = ad.View.Inode(ino)
		missing := missingBelow(&stored, off)
		decided := left < fullWrite || missing == 0 || missing+n <= left
		return stored.Used, decided && before.Used == stored.Used
	})
	if left >= fullWrite || off <= stored.Size {
		return true, nil
	}
	reserved := ad.View.Unallocated(ino, off, end) == 0
	if !reserved && ad.View.Unallocated(ino, stored.Size, end) > left {
		ad.quotaLog.refused(r, ino)
		return true, cluster.EDQUOT
	}
	return true, nil
}
