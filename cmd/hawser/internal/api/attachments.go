package api

import (
	"context"
	"net/netip"
	"slices"
)

// An AttachedNode is a machine of a Kubernetes cluster. Its name identifies it, or if it has
// none, its address.
type AttachedNode struct {
	Name    string     `json:"name,omitempty"`
	Address netip.Addr `json:"address"`
}

// An AttachRequest exports a claim to one node. It fails with EEXIST if the node's address has the
// claim with other options, and with EDQUOT beyond a limit.
type AttachRequest struct {
	Path    string       `json:"path"` // of the claim's data directory
	Node    AttachedNode `json:"node"`
	Options string       `json:"options"` // of the export rule
	// Exclusive makes the request fail with ELOCKED if another node has the claim.
	Exclusive bool `json:"exclusive,omitempty"`
}

// Rule returns the export rule that admits the node.
func (r AttachRequest) Rule() string { return r.Node.Address.String() + "(" + r.Options + ")" }

// A DetachRequest ends a node's access to a claim, at whichever address it was attached.
type DetachRequest struct {
	Path string       `json:"path"` // of the claim's data directory
	Node AttachedNode `json:"node"`
}

// A Claim is a claim that has a data directory.
type Claim struct {
	Name  string         `json:"name"`
	Nodes []AttachedNode `json:"nodes,omitempty"`
}

// A ClaimPage is a part of the claims in one of a token's paths.
type ClaimPage struct {
	Claims []Claim `json:"claims"`
	Next   uint64  `json:"next,omitempty"` // continues the list; 0 at its end
}

func (s *claimScope) Attach(ctx context.Context, req AttachRequest) error {
	if err := s.checkExport(Export{FilePath: NewFilePath(req.Path), Clients: []string{req.Rule()}}); err != nil {
		return err
	}
	return s.server.Attach(ctx, req)
}

func (s *claimScope) Detach(ctx context.Context, req DetachRequest) error {
	if err := s.checkExport(Export{FilePath: NewFilePath(req.Path)}); err != nil {
		return err
	}
	return s.server.Detach(ctx, req)
}

// ClaimPaths lists only the token's own paths.
func (s *claimScope) ClaimPaths(ctx context.Context) ([]string, error) {
	all, err := s.server.ClaimPaths(ctx)
	return slices.DeleteFunc(all, func(root string) bool { return !slices.Contains(s.roots, root) }), err
}

func (s *claimScope) Claims(ctx context.Context, root string, after uint64, limit int) (ClaimPage, error) {
	if err := s.checkPath(root, atRoot); err != nil {
		return ClaimPage{}, err
	}
	return s.server.Claims(ctx, root, after, limit)
}
