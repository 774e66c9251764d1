package nfs4

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestLapsedLockLasts30Minutes lets the lease of a holder expire under the default settings.
// Its uncontended lock must last for 30 more minutes, as the manual says, and no longer.
func TestLapsedLockLasts30Minutes(t *testing.T) {
	r := newRig(t, func(c *Config) { c.Courtesy = 0 })
	s := r.newSession("holder")
	o := s.mustOpen(s.root(), openHow{create: true, name: "f", access: toWrite})
	if _, st := s.lock(o.fh, lockArgs{kind: proto.WriteLt, len: 1, owner: "p", sid: o.sid}); st != proto.OK {
		t.Fatal(st)
	}
	holdsAfter := func(d time.Duration) bool {
		r.advance(d)
		r.p.Tick(t.Context(), r.p.cfg.Now())
		return len(r.states(o.fh)) > 0
	}
	if !holdsAfter(r.p.cfg.Lease + 30*time.Minute) {
		t.Error("the lock has ended early")
	}
	if holdsAfter(time.Second) {
		t.Error("the lock has outlasted the bound")
	}
}
