package jobs

import (
	"sync"
	"time"
)

// activityLasts is how long clients count as active after their last file operation.
const activityLasts = 2 * time.Second

// Activity detects client load, for which repair throttles itself.
type Activity struct {
	FileOps func() uint64 // counts client operations on files

	mu   sync.Mutex
	seen uint64
	at   time.Time // when seen last grew
}

// Busy reports whether clients are active. Call it regularly: operations between two calls
// count from the later one.
func (a *Activity) Busy() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	if n := a.FileOps(); n != a.seen {
		a.seen, a.at = n, now
	}
	return !a.at.IsZero() && now.Sub(a.at) < activityLasts
}
