package backend

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/exports"
)

// The export table can still hold a rule with which the CSI driver of release 0.3 admitted a node. The
// rule does not say whose address it has, so it is taken to belong to the next node that is attached
// to that claim, or detached from it, with that address.

func attachedNode(n api.AttachedNode) (registry.AttachedNode, error) {
	if !n.Address.IsValid() || n.Address.Zone() != "" || n.Name != "" && registry.CheckName(n.Name, registry.MaxAttachedName) != nil {
		return registry.AttachedNode{}, cluster.EINVAL.Errorf("a node needs an IP address, and its name can have up to %d letters, digits, '.', '_' and '-'", registry.MaxAttachedName)
	}
	return registry.AttachedNode{Name: n.Name, Address: n.Address.Unmap()}, nil
}

// Attach exports a claim to a node. It returns when every server has the change.
func (svc *exportService) Attach(ctx context.Context, req api.AttachRequest) error {
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return err
	}
	node, err := attachedNode(req.Node)
	if err != nil {
		return err
	}
	if !api.IsClaimExport(tokenPaths(r), req.Path) {
		return cluster.EINVAL.Errorf("%.200q is not the directory %s of a claim in a token's path", req.Path, api.ClaimData)
	}
	if err := api.CheckClaimRule(req.Rule()); err != nil {
		return cluster.EINVAL.Errorf("%w", err)
	}
	rule, _ := exports.ParseRule(req.Rule()) // it was checked
	node.Rule = rule.String()
	dir, err := svc.exportDir(ctx, req.Path)
	if err != nil {
		return err
	}
	e := exports.Export{Path: req.Path, Dir: dir, Rules: []exports.Rule{rule}}
	if err := svc.checkTableRules(ctx, e, req.Exclusive); err != nil {
		return err
	}
	if old, ok := r.Attachment(req.Path, node); ok && old.Address != node.Address {
		if err := svc.dropTableRule(ctx, req.Path, old.Address); err != nil {
			return err
		}
	}
	if err := svc.commitAttach(ctx, r, e, node, req.Exclusive); err != nil {
		return err
	}
	if err := svc.dropTableRule(ctx, req.Path, node.Address); err != nil {
		return err
	}
	_, err = svc.member.Exports().Propagate(ctx)
	return err
}

// checkTableRules refuses an attachment, given as an export with one rule, that conflicts with
// the table's export of the claim.
func (svc *exportService) checkTableRules(ctx context.Context, e exports.Export, exclusive bool) error {
	t, err := svc.member.Exports().Latest(ctx)
	if err != nil {
		return err
	}
	old, ok := t.Find(e.Path)
	if !ok {
		return nil
	}
	if exclusive && slices.ContainsFunc(old.Rules, func(r exports.Rule) bool { return r.Client != e.Rules[0].Client }) {
		return explainAttach(e.Path, cluster.ELOCKED)
	}
	_, err = t.Add(e)
	return err
}

// commitAttach attaches a node to the directory of e.
func (svc *exportService) commitAttach(ctx context.Context, r registry.View, e exports.Export, node registry.AttachedNode, exclusive bool) error {
	if err := svc.routed.IndexParents(ctx, e.Path); err != nil {
		return err
	}
	dir := registry.ClaimDir{Path: e.Path, Volume: e.Dir.Volume, Ino: e.Dir.Ino, Gen: e.Dir.Gen}
	limits := attachmentLimits(r, registry.ClaimRoot(e.Path))
	c := &registry.Attach{ClaimDir: dir, Nodes: []registry.AttachedNode{node}, Exclusive: exclusive, Limits: limits}
	if err := svc.member.Exports().Attach(ctx, c); err != nil {
		return explainAttach(e.Path, err)
	}
	return nil
}

// explainAttach says why group 0 has refused an attachment.
func explainAttach(name string, err error) error {
	name = bytename.Path(name).Word()
	switch errno, _ := errors.AsType[cluster.Errno](err); errno {
	case cluster.ESTALE:
		return cluster.EEXIST.Errorf("%s is no longer the directory that other nodes have: detach them, or run `hawser export remove`", name)
	case cluster.EEXIST:
		return errno.Errorf("%s is already exported to that address with other options: see `hawser export list`", name)
	case cluster.ELOCKED:
		return errno.Errorf("%s is for a single node, and is published on another: see `hawser export list`", name)
	case cluster.EMLINK:
		return cluster.EDQUOT.Errorf("%s cannot be attached: a claim can have %d nodes, and a node %d claims of one path", name, maxClaimNodes, maxNodeClaims)
	case cluster.EDQUOT:
		return errno.Errorf("%s cannot be attached: the claims of its token have reached the limit of %d attachments", name, maxTokenAttachments)
	case cluster.ENOSPC:
		return cluster.EDQUOT.Errorf("%s cannot be attached: the cluster has reached the limit of %d attachments, or has no space: see `hawser health`", name, maxAttachments)
	}
	return err
}

// Detach ends a node's access to a claim. It returns when no server admits the node any more.
func (svc *exportService) Detach(ctx context.Context, req api.DetachRequest) error {
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return err
	}
	node, err := attachedNode(req.Node)
	if err != nil {
		return err
	}
	// The attachment goes last, because a repeated call needs it to find the node's old address.
	if old, ok := r.Attachment(req.Path, node); ok && old.Address != node.Address {
		if err := svc.dropTableRule(ctx, req.Path, old.Address); err != nil {
			return err
		}
	}
	if err := svc.dropTableRule(ctx, req.Path, node.Address); err != nil {
		return err
	}
	if err := svc.commitDetach(ctx, req.Path, []registry.AttachedNode{node}); err != nil {
		return err
	}
	_, err = svc.member.Exports().Propagate(ctx)
	return err
}

// commitDetach detaches nodes from the claim that is exported at name, in commands of a bounded size.
func (svc *exportService) commitDetach(ctx context.Context, name string, nodes []registry.AttachedNode) error {
	for part := range slices.Chunk(nodes, registry.MaxAttachedNodes) {
		if err := svc.member.Exports().Detach(ctx, &registry.Detach{Path: name, Nodes: part}); err != nil {
			return err
		}
	}
	return nil
}

// dropTableRule removes the table's rule for an address from the export at name, if there is one.
func (svc *exportService) dropTableRule(ctx context.Context, name string, addr netip.Addr) error {
	store := svc.member.Exports()
	for {
		old, err := store.Latest(ctx)
		if err != nil {
			return err
		}
		rest, err := old.Remove(name, []string{addr.String()})
		if errors.Is(err, cluster.ENOENT) {
			return nil
		}
		if err == nil {
			_, err = store.Commit(ctx, store.Next(old, rest, nil))
		}
		if !errors.Is(err, cluster.ECONFLICT) {
			return err
		}
	}
}
