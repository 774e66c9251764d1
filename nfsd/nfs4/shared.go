package nfs4

import (
	"time"

	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/nfsd/internal/replay"
	"github.com/hawserfs/hawser/nfsd/internal/shared"
)

// Shared returns what the identity's other programs share with p; see nfsd.NewIdentity.
// Quiesce, Resume and Abandon apply to those programs too.
func (p *Program) Shared() *shared.Identity { return p.shared }

func (p *Program) newShared() *shared.Identity {
	c := &p.cfg
	id := &shared.Identity{
		ID: c.Identity, Key: c.StateKey,
		FS: p.fs, Guard: p.guard, Exports: c.Exports, MaxIO: c.MaxIO, HideACLs: c.HideACLs,
		Gate: &p.gate, Valid: c.Valid, Lose: p.lose,
		Recalls: p.recalls, Waiters: c.Waiters, Expire: p.yield, Settle: p.settleBeforeDeny,
		Grace: c.Grace, Monitor: c.Monitor, ReclaimLost: c.ReclaimLost,
		Sessions: replay.NewSessions(c.ServerOwner, c.Epoch > 1, c.Now()),
		Now:      c.Now, Logger: p.log,
		WarnAbsent: rate.Sometimes{First: 10, Interval: 10 * time.Second},
	}
	names := map[Flavor]exports.Flavor{Sys: exports.Sys, Krb5: exports.Krb5, Krb5i: exports.Krb5i, Krb5p: exports.Krb5p}
	for _, f := range c.Flavors {
		id.Flavors = append(id.Flavors, names[f])
	}
	return id
}
