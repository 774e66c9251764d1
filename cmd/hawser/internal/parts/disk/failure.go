package disk

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/wait"
)

// A store that has failed reopens by itself (segment.Options.HoldDown). It then reports itself as
// unverified until its census has ended, and only after that does the cluster record it as up again.

// holdDown is how long the disk of a store that has failed once must pass its probes.
const holdDown = 5 * time.Second

// reopenBackoff spaces the attempts to open a store whose disk has returned errors.
var reopenBackoff = wait.Backoff{First: holdDown, Max: 5 * time.Minute}

// An openRetry is the schedule of one path's attempts.
type openRetry struct {
	attempts int
	due      time.Time
}

// retryErring opens again, in the background, each known store that its disk's errors have kept from opening.
func (s *Set) retryErring(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for path, err := range s.unavailable {
		erring := slices.ContainsFunc([]error{unix.EIO, unix.EROFS, unix.ENOSPC}, func(errno error) bool { return errors.Is(err, errno) })
		if !erring || s.inventory[path] == "" {
			continue
		}
		retry := s.retries[path]
		if now.Before(retry.due) {
			continue
		}
		s.retries[path] = openRetry{attempts: retry.attempts + 1, due: now.Add(reopenBackoff.Delay(retry.attempts))}
		go func() { _, _ = s.openDisk(path, s.createUnasked) }() // Problems reports a failure.
	}
}

// A servedStore is a store as the blob server sees it.
type servedStore struct{ *segment.Store }

// Unresponsive also reports a failure, so that placement does not prefer a failed store for being local.
func (s servedStore) Unresponsive() error { return cmp.Or(s.Failed(), s.Store.Unresponsive()) }

// Failure explains why the store is out of service and what to do, or returns "".
func (d Disk) Failure() string {
	err := d.Failed()
	switch {
	case err == nil:
		return ""
	case d.Retired():
		return fmt.Sprintf("disk %s is retired and will not return: replace it, and keep it until repair has finished (%v)", d.Dir(), err)
	}
	return fmt.Sprintf("disk %s has failed, and returns by itself once it works: if its file system is read-only or shut down, "+
		"stop the server, check the file system and mount it again (%v)", d.Dir(), err)
}
