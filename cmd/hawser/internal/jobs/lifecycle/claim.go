package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/objstore"
)

const claimDir = reservedPrefix + "partial/"

// A claim lists the keys that an unfinished copy may write. It is stored before the first of
// them and deleted after the manifest, so a later attempt can tell its own objects from those
// of others. A claim means nothing while its name has a manifest.
type claim struct {
	Rule    cluster.Time    `json:"rule,string"` // when the rule's record was created
	Entry   cluster.Ino     `json:"entry,string"`
	Objects []claimedObject `json:"objects"`
	// Recovered means that the copy began before a recovery. The objects' History does not show
	// that any more once a later attempt has rewritten the claim.
	Recovered bool `json:"recovered,omitempty"`
}

type claimedObject struct {
	object
	// Published means that the key has belonged to a complete copy, so it is never freed.
	Published bool `json:"published,omitempty"`
}

func (p *pass) claimKey(name string) string { return p.CopyPrefix + claimDir + name + ".json" }

// precedesRecovery reports whether a claim's copy began before the volume's last recovery. Its objects are never
// freed, because they may be the only copy of changes that the recovery has lost.
func (p *pass) precedesRecovery(x *claim) bool {
	history := p.history()
	return x.Recovered || slices.ContainsFunc(x.Objects, func(o claimedObject) bool { return o.History != history })
}

// putClaim claims the objects of m that are the rule's to write, unless stored says the same.
func (c *copier) putClaim(ctx context.Context, m *manifest, stored *claim) (*claim, error) {
	next := &claim{Rule: c.run.Job().Created, Entry: c.unit.ref.Ino}
	next.Recovered = stored != nil && c.precedesRecovery(stored)
	for _, o := range m.Objects {
		if o.File != 0 {
			next.Objects = append(next.Objects, claimedObject{o, o.published})
		}
	}
	if !c.Claims {
		c.Claims = true
		if err := c.save(ctx, ""); err != nil {
			return nil, err
		}
	}
	if stored != nil && slices.Equal(encode(*stored), encode(*next)) {
		return stored, nil
	}
	if err := c.advanceWitness(ctx); err != nil {
		return nil, err
	}
	_, err := objstore.PutBytes(ctx, c.store, c.claimKey(c.name), encode(*next))
	return next, err
}

// deleteClaim tolerates credentials that may not delete, since the claim is then harmless.
func (c *copier) deleteClaim(ctx context.Context) error {
	if err := c.store.Delete(ctx, c.claimKey(c.name)); !errors.Is(err, objstore.ErrDenied) {
		return err
	}
	return nil
}

// free deletes the objects of an abandoned attempt, except those of an earlier complete copy.
func (c *copier) free(ctx context.Context, objects []claimedObject) error {
	if len(objects) == 0 || c.imported() {
		return nil
	}
	if err := c.save(ctx, ""); err != nil { // a deposed leader stops here
		return err
	}
	for _, o := range objects {
		if o.Published || o.Key != c.name && !strings.HasPrefix(o.Key, c.name+"/") {
			continue
		}
		if err := c.store.Delete(ctx, c.CopyPrefix+o.Key); errors.Is(err, objstore.ErrDenied) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return nil
}

// sweepClaims frees what unfinished copies have written for units that are gone, or that
// were copied under another name.
func (p *pass) sweepClaims(ctx context.Context, units []*unit) error {
	store, err := p.Open(p.CopyRemote)
	if err != nil {
		return err
	}
	remain := false
	for info, err := range objstore.All(ctx, store, p.CopyPrefix+claimDir, "") {
		if err != nil {
			return err
		}
		c := copier{pass: p, store: store, name: strings.TrimSuffix(strings.TrimPrefix(info.Key, p.CopyPrefix+claimDir), ".json")}
		wanted, err := c.sweep(ctx, units)
		if err != nil {
			return err
		}
		remain = remain || wanted
	}
	p.Claims = remain
	return nil
}

// abandonWithin limits the retries of abandonClaims, so that a rule whose remote is gone can be removed.
const abandonWithin = time.Minute

// abandonClaims frees the unfinished copies of a removed rule.
func (p *pass) abandonClaims(ctx context.Context) error {
	if !p.Claims || p.CopyRemote == 0 {
		return nil
	}
	if p.AbandonBy.IsZero() {
		p.AbandonBy = p.Now().Add(abandonWithin)
		if err := p.save(ctx, ""); err != nil {
			return err
		}
	}
	err := p.sweepClaims(ctx, nil)
	if err == nil {
		return nil
	}
	if p.Now().Before(p.AbandonBy) || p.fatal != nil || ctx.Err() != nil {
		return fmt.Errorf("failed to remove an unfinished copy: %w", err)
	}
	p.Logger.Warn("a removed lifecycle rule leaves unfinished copies in its bucket; delete the objects that their claims list",
		event.Lifecycle.Attr(), "claims", p.CopyPrefix+claimDir, "err", err)
	return nil
}

// sweep removes this rule's claim on a name, unless the copy of a unit can still use it.
func (c *copier) sweep(ctx context.Context, units []*unit) (wanted bool, _ error) {
	x, err := readJSON[claim](ctx, c.store, c.claimKey(c.name))
	switch {
	case errors.Is(err, errTaken) || errors.Is(err, objstore.ErrArchived):
		return false, nil
	case x == nil || x.Rule != c.run.Job().Created:
		return false, err
	case slices.ContainsFunc(units, func(u *unit) bool {
		return u.ref.Ino == x.Entry && !u.copied && slices.Contains(u.copyNames(), c.name)
	}):
		return true, nil
	}
	if _, err = c.store.Stat(ctx, c.manifestKey(c.name)); errors.Is(err, objstore.ErrNotFound) {
		if err := c.checkWitness(ctx); err != nil {
			return false, err
		}
		if c.precedesRecovery(x) {
			c.Logger.Warn("a lifecycle rule keeps an unfinished copy from before a recovery; delete its claim and the objects that it lists if you do not need them",
				event.Lifecycle.Attr(), "claim", c.claimKey(c.name))
			return false, nil
		}
		err = c.free(ctx, x.Objects)
	}
	if err != nil {
		return false, err
	}
	return false, c.deleteClaim(ctx)
}
