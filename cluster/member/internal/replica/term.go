package replica

import (
	"context"
	"path/filepath"

	"github.com/hawserfs/hawser/cluster/group"
)

// inheritTerm gives a replica that replaces a lost one that one's term, in which it counts
// as having voted. Otherwise it could acknowledge the entries of a leader whose successor it
// has helped to elect, or vote twice in a term.
//
// The old copy may be missing or unreadable, so the other nodes are asked too: a candidate
// or leader that the replica has answered is at least in that term.
func (r *Replica) inheritTerm(ctx context.Context) error {
	if term, err := group.StoredTerm(r.cfg.Dir); err != nil || term > 0 {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	term := group.ReportedTerm(ctx, r.cfg.Peer, r.cfg.Channel, r.cfg.Others)
	for _, name := range []string{originalCopy, latestCopy} {
		old, err := group.StoredTerm(filepath.Join(r.cfg.AsideDir, name))
		if err != nil {
			r.cfg.Logger.Warn("cannot read the term of the old replica; using that of the other nodes", "err", err)
		}
		term = max(term, old)
	}
	return group.RaiseTerm(r.cfg.Dir, r.cfg.Log, term)
}
