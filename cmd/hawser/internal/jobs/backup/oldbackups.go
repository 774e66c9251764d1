package backup

import (
	"context"
	"errors"
	"slices"
	"time"
)

// oldInnerLag stands in for Junction.Until in the backups up to release 0.8. Those took the snapshots of the
// inner volumes just after their own, and have no record of them.
const oldInnerLag = 2 * time.Second

// A backup of release 0.4 has no settings, so its restore takes them from the cluster's configuration.

// dumpBefore returns the dump in the last backup of the cluster that is not after a time, or "".
// The first backup precedes all those of the volumes, whatever the nodes' clocks say.
func (r *Repository) dumpBefore(ctx context.Context, at time.Time) (string, error) {
	ids, err := r.list(ctx, 0)
	if err != nil {
		return "", err
	}
	for _, id := range slices.Backward(ids) {
		m, err := r.manifest(ctx, id)
		switch {
		case errors.Is(err, errDamaged):
			return "", nil
		case err != nil:
			return "", err
		case !m.Time.After(at) || id.Number == 1:
			b, err := r.ClusterBackup(ctx, id.Number)
			return b.Dump, err
		}
	}
	return "", nil
}
