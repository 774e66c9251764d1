package vfs

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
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
