package vfs

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/leaseclock"
)

// lossLogInterval is the minimum interval between log messages about a volume's lost dirty data.
const lossLogInterval = cluster.Time(10 * time.Second)

// losses counts how often a volume's dirty data was discarded. The count is part of the write
// verifier, so clients notice a loss and resend their data. If the cause persists, those writes
// get the error.
type losses struct {
	atomic.Uint32

	mu             sync.Mutex // guards the following fields
	refused, other lossLine

	filesMu sync.RWMutex
	files   map[Ino]fileLosses // the files whose dirty data was overtaken
}

// fileLosses counts how often a file's dirty data was overtaken. That changes only this file's verifier, so
// that clients which compete for one file do not make the writers of other files resend.
type fileLosses struct {
	count uint32
	last  time.Duration // on the lease clock
}

const (
	// maxOvertakenFiles bounds losses.files.
	maxOvertakenFiles = 4096
	// A file that was overtaken contendedAfter times has only stable writes for contendedFor after each time.
	contendedAfter = 3
	contendedFor   = time.Minute
)

// of returns a number that grows whenever dirty data of a file may have been discarded.
func (l *losses) of(ino Ino) uint32 {
	l.filesMu.RLock()
	defer l.filesMu.RUnlock()
	return l.Load() + l.files[ino].count
}

// addOvertaken records that a file's dirty data was overtaken. If the table is full, the volume's count
// first takes the place of the files' counts, by exceeding them all.
func (l *losses) addOvertaken(ino Ino) {
	l.filesMu.Lock()
	defer l.filesMu.Unlock()
	if len(l.files) == maxOvertakenFiles {
		var most uint32
		for _, f := range l.files {
			most = max(most, f.count)
		}
		l.Add(most + 1)
		l.files = nil
	}
	if l.files == nil {
		l.files = map[Ino]fileLosses{}
	}
	l.files[ino] = fileLosses{count: l.files[ino].count + 1, last: leaseclock.Now()}
}

// contended reports whether buffered writes to a file are likely to be overtaken again. For an empty
// file one loss suffices, because each open on another node overtakes its data until a write is committed.
func (l *losses) contended(a *Attr) bool {
	l.filesMu.RLock()
	defer l.filesMu.RUnlock()
	f, ok := l.files[a.Ino]
	if !ok || leaseclock.Now()-f.last >= contendedFor {
		return false
	}
	return f.count >= contendedAfter || a.Size == 0
}

// A lossLine limits the rate of one log message, and counts the suppressed ones.
type lossLine struct {
	next cluster.Time
	more int
}

// add records the loss of a file's data. Many files tend to fail together, so logging is
// rate-limited. Lack of space or quota is only a warning, because it is an ordinary refusal and
// not a fault.
func (l *losses) add(log *slog.Logger, now cluster.Time, volume string, ino Ino, err error) {
	l.Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	level, line := slog.LevelError, &l.other
	if errors.Is(err, cluster.ENOSPC) || errors.Is(err, cluster.EDQUOT) {
		level, line = slog.LevelWarn, &l.refused
	}
	if now < line.next {
		line.more++
		return
	}
	log.Log(context.Background(), level, "failed to commit unstable data; discarding it and changing the write verifier so that clients resend it",
		"volume", volume, "inode", ino, "suppressed", line.more, "err", err)
	*line = lossLine{next: now + lossLogInterval}
}
