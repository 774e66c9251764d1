package backup

import (
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
)

const (
	// adoptTimeout bounds the requests that change a repository's key.
	adoptTimeout = time.Minute
	// claimLifetime is much longer, to allow for clock skew and for a store that applies a request late.
	claimLifetime = 10 * time.Minute
)

// A keyClaim is the part of a backup job's record that keeps keys from being removed while the
// repository's key changes. The header is always encrypted with Spec.Key or with one of Keys.
//
// Stores cannot replace an object conditionally, so the order of overlapping writes to the header is unknown,
// and an interrupted call cannot be told from a slow one. Only a call that overlapped with no
// other may therefore delete the claim.
type keyClaim struct {
	Keys   []cluster.KeyID `json:"keys"`
	Until  cluster.Time    `json:"until"`            // no write to the header is in flight after this
	Shared bool            `json:"shared,omitempty"` // the last call began before an earlier one's Until
}

func (c *keyClaim) has(id cluster.KeyID) bool { return c != nil && slices.Contains(c.Keys, id) }

func (c *keyClaim) inFlight(v Volume) bool { return v.ConfirmedTime() < c.Until }

// adoptKey prepares v's backup job, whose spec is old, to use an encrypted repository. Unless name
// is empty, it makes the repository open with that key instead of its current one. It returns
// the claim that it has stored, or nil if the job already has the key.
func (s Stores) adoptKey(ctx context.Context, v Volume, r *Repository, old *Spec, name string) (_ *keyClaim, err error) {
	id := r.keyID
	if name != "" {
		if id, err = s.Keys.KeyNamed(name); err != nil {
			return nil, err
		}
	}
	if id == r.keyID && old.Key == r.KeyName() {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, adoptTimeout)
	defer cancel()
	claim, err := s.claimKey(ctx, v, r, id)
	if err != nil {
		return nil, err
	}
	// Another call may have changed the key since r was opened.
	switch stored, err := r.reloaded(ctx); {
	case err != nil:
		return nil, err
	case stored.keyID == id:
		r.keyID = id
		return claim, nil
	case name == "":
		return nil, r.keyChanged()
	}
	if err := r.sealHeader(ctx, id); err != nil {
		return nil, err
	}
	return claim, r.checkSame(ctx)
}

// claimKey keeps a key from being removed, before any backup depends on it. A removal that begins
// later finds the job's record, and RetainKey stops one that is in progress. A new record remains
// inactive, so that it writes nothing if the key is already gone.
func (s Stores) claimKey(ctx context.Context, v Volume, r *Repository, id cluster.KeyID) (claim *keyClaim, _ error) {
	_, err := durable.Update(ctx, v, volume.JobKey{Type: TypeBackup, Name: r.location.Name}, func(j *volume.Job) error {
		spec, _, err := decodeJob(j)
		if j.Version == 0 {
			j.State, spec = volume.JobDone, Spec{Location: r.location, Repository: r.header, Cluster: s.Cluster}
		}
		claim = &keyClaim{Until: v.Now() + cluster.Time(claimLifetime)}
		if old := spec.Claim; old != nil {
			claim.Keys, claim.Until, claim.Shared = old.Keys, max(claim.Until, old.Until), old.inFlight(v)
		}
		if !claim.has(id) {
			claim.Keys = append(claim.Keys, id)
		}
		spec.Claim = claim
		j.Spec = marshal(spec)
		return err
	})
	if err != nil {
		return nil, err
	}
	return claim, s.RetainKey(ctx, id)
}

// releaseClaim prepares spec to name r's key. own is the result of adoptKey.
func (r *Repository) releaseClaim(spec *Spec, own *keyClaim) error {
	switch c := spec.Claim; {
	case own == nil && spec.Key == r.KeyName():
	case own == nil, !c.has(r.keyID):
		return r.keyChanged()
	case !c.Shared && c.Until == own.Until:
		spec.Claim = nil
	}
	return nil
}

func (r *Repository) keyChanged() error {
	return cluster.EAGAIN.Errorf("another command changed the key or the job of %q: retry", r.location.Name)
}
