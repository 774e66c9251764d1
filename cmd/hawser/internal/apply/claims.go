package apply

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// The CSI driver creates, expands and deletes claims after a file was written, so the file cannot
// be trusted about them. A dump still lists their quotas and classes, because the restore of a single volume lacks those.

// errClaim skips an entry. It is returned only after a notice.
var errClaim = errors.New("the CSI driver manages this")

// loadClaimRoots returns the paths of the CSI tokens.
func loadClaimRoots(ctx context.Context, client *api.Client) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return client.ClaimPaths(ctx)
}

func (p *planner) isClaim(dir string) bool { return slices.Contains(p.claimRoots, path.Dir(dir)) }

// claimOf returns the claim if dir is a claim or its data directory, and otherwise "".
func (p *planner) claimOf(dir string) string {
	switch {
	case p.isClaim(dir):
		return dir
	case api.IsClaimExport(p.claimRoots, dir):
		return path.Dir(dir)
	}
	return ""
}

func (p *planner) skipClaim(claim string) error {
	p.notice("the CSI driver manages the claims in %s, so the file neither creates nor changes them", display(path.Dir(claim)))
	return errClaim
}

// leaveClaim returns errClaim if the driver has chosen the settings of dir. It gives each claim a
// quota, so one without has been restored from a backup, and needs its settings from the file.
func (p *planner) leaveClaim(ctx context.Context, dir string) error {
	claim := p.claimOf(dir)
	if claim == "" {
		return nil
	}
	switch _, err := p.client.Quota(ctx, api.QuotaRequest{FilePath: api.NewFilePath(claim)}); {
	case errors.Is(err, cluster.ENOENT):
		return nil
	case err != nil:
		return err
	}
	return p.skipClaim(claim)
}

// skipsExport reports whether the driver manages the export of dir, or has deleted its claim.
func (p *planner) skipsExport(ctx context.Context, dir string) bool {
	for _, root := range p.claimRoots {
		rest, inside := strings.CutPrefix(dir, root+"/")
		if !inside {
			continue
		}
		name, _, _ := strings.Cut(rest, "/")
		claim := root + "/" + name
		// The caller meets an error again when it needs the directory.
		if d, err := p.client.Directory(ctx, claim); err == nil && d == nil || api.IsClaimExport(p.claimRoots, dir) {
			_ = p.skipClaim(claim)
			return true
		}
	}
	return false
}
