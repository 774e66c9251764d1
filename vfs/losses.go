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

// tellLosses is how often a volume's losses of unstable data are logged.
const tellLosses = cluster.Time(10 * time.Second)

// losses are those of a volume's unstable data. Its number is part of the verifier, by
// which clients hear of them and write again what they have; they are told then why it
// can't be committed, if that is still so.
type losses struct {
	atomic.Uint32

	mu             sync.Mutex // of what follows
	refused, other lossLine
}

// A lossLine is when something may be logged next, and what was not.
type lossLine struct {
	next cluster.Time
	more int
}

// add counts one, of a file. Many files are in it together, so it is logged now and then
// only. That there is no room is refused as every other write is then, and no fault.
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
	*line = lossLine{next: now + tellLosses}
}
