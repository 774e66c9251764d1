// Package armed keeps the evidence that the leader of group 0 could fail an address over.
//
// A failover takes a loop that runs, a nonce that group 0 accepts, a quorum that confirms the
// leader, and an assignment that is not refused. The leader's regular work shows each of these, so
// the proof needs no message or command of its own: each pass of the loop checks the nonce and makes
// the assignments that are due, and each heartbeat has the leader confirmed.
package armed

import (
	"cmp"
	"errors"
	"strings"
	"sync"
	"time"
)

// Patience is how long a part of the proof may be missing before that is a failure.
const Patience = 5 * time.Second

var (
	errStuck = errors.New("its failover loop makes no progress")
	errNonce = errors.New("group 0 does not keep its right to assign addresses")
)

// A Proof follows one node's terms as the leader. The zero value has no failure. It is safe for
// concurrent use, and reads no clock.
type Proof struct {
	mu           sync.Mutex
	term         uint64
	pass, quorum doubt
}

// A doubt is a part of the proof that is missing. The zero value means that it is not.
type doubt struct {
	since time.Time
	cause error
}

func (d *doubt) raise(now time.Time) {
	if d.since.IsZero() {
		d.since = now
	}
}

// Begin records the start of a pass of the failover loop. A new term starts without doubts.
func (p *Proof) Begin(now time.Time, term uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if term != p.term {
		p.term, p.pass, p.quorum = term, doubt{}, doubt{}
	}
	p.pass.raise(now)
}

// End records the outcome of that pass. hadNonce says that group 0 had the leader's nonce at its start.
func (p *Proof) End(hadNonce bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case err != nil:
		p.pass.cause = err
	case !hadNonce:
		p.pass.cause = errNonce
	default:
		p.pass = doubt{}
	}
}

// Confirmed records the outcome of asking a quorum to confirm the leader.
func (p *Proof) Confirmed(now time.Time, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		p.quorum = doubt{}
		return
	}
	p.quorum.raise(now)
	p.quorum.cause = err
}

// Failure returns, in one line, why the leader could not fail an address over, or "" if it could.
func (p *Proof) Failure(now time.Time) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, d := range []doubt{p.pass, p.quorum} {
		if !d.since.IsZero() && now.Sub(d.since) > Patience {
			first, _, _ := strings.Cut(cmp.Or(d.cause, errStuck).Error(), "\n")
			return first
		}
	}
	return ""
}
