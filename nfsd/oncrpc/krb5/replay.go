package krb5

import (
	"crypto/sha256"
	"sync"
	"time"
)

// maxReplay bounds the replay cache. Evicting an authenticator that is still valid does little
// harm, because a replay yields a context whose key the attacker does not know.
const maxReplay = 1 << 16

// A replayCache holds the accepted authenticators until they expire.
type replayCache struct {
	max   int // authenticators
	mu    sync.Mutex
	known map[[sha256.Size]byte]struct{}
	order []replay // oldest first
}

type replay struct {
	sum   [sha256.Size]byte
	until time.Time
}

// use records an authenticator that is valid until the given time. It returns false for a
// replay.
func (c *replayCache) use(authenticator []byte, now, until time.Time) bool {
	sum := sha256.Sum256(authenticator)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.known == nil {
		c.known = make(map[[sha256.Size]byte]struct{})
	}
	old := 0
	for old < len(c.order) && (now.After(c.order[old].until) || len(c.order)-old >= c.max) {
		delete(c.known, c.order[old].sum)
		old++
	}
	c.order = c.order[old:]
	if _, seen := c.known[sum]; seen {
		return false
	}
	c.known[sum] = struct{}{}
	c.order = append(c.order, replay{sum, until})
	return true
}
