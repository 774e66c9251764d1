package backend

import (
	"context"
	"errors"
	"net/netip"
	"path"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/exports"
)

const (
	maxPageEntries = 5000 // directory entries that one page examines
	// maxPageBytes ends a page after the claim that passes it. The CSI attacher accepts 4 MiB, and
	// needs all nodes of a claim on one page.
	maxPageBytes = 1 << 20
	nodeIDBytes  = 48 // beside the node's name
)

// ClaimPaths lists the paths of all CSI tokens.
func (svc *claimService) ClaimPaths(ctx context.Context) ([]string, error) {
	return claimRoots(ctx, svc.member)
}

// Claims lists up to limit of the claims in root that follow a position, each with its nodes. A
// limit of 0 leaves the size of the page to the server.
func (svc *claimService) Claims(ctx context.Context, root string, after uint64, limit int) (api.ClaimPage, error) {
	page := api.ClaimPage{Claims: []api.Claim{}}
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return page, err
	}
	table, err := svc.member.Exports().Latest(ctx)
	if err != nil {
		return page, err
	}
	v, dir, err := Lookup(ctx, svc.member, root)
	if errors.Is(err, cluster.ENOENT) { // the first claim creates it
		return page, nil
	} else if err != nil {
		return page, err
	}
	var entries []volume.Dirent
	v.View().ReadDir(dir.Ino, after, func(e *volume.Dirent) bool {
		entries = append(entries, *e)
		return len(entries) <= maxPageEntries
	})
	unnamed, size := addressRules(table), 0
	for i, e := range entries {
		if i == maxPageEntries || size > maxPageBytes || limit > 0 && len(page.Claims) == limit {
			page.Next = entries[i-1].Cookie
			break
		}
		if data, ok := v.View().Lookup(e.Ino, api.ClaimData); !ok || data.Type != cluster.TypeDirectory {
			continue
		}
		name := path.Join(root, e.Name, api.ClaimData)
		c := api.Claim{Name: e.Name, Nodes: unnamed[name]}
		for _, a := range r.AttachmentsOf(name) {
			c.Nodes = append(c.Nodes, api.AttachedNode{Name: a.Name, Address: a.Address})
		}
		size += len(name)
		for _, n := range c.Nodes {
			size += len(n.Name) + nodeIDBytes
		}
		page.Claims = append(page.Claims, c)
	}
	return page, nil
}

// addressRules returns the single addresses that each export of t admits, by path.
func addressRules(t *exports.Table) map[string][]api.AttachedNode {
	nodes := map[string][]api.AttachedNode{}
	for _, e := range t.Exports {
		for _, r := range e.Rules {
			if addr, err := netip.ParseAddr(r.Client); err == nil {
				nodes[e.Path] = append(nodes[e.Path], api.AttachedNode{Address: addr})
			}
		}
	}
	return nodes
}
