package member

import (
	"context"
	"errors"
	"net/netip"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/exports"
)

// Attachments returns the attachments that this node enforces. Refresh keeps them current.
func (x *Exports) Attachments() *exports.Attachments { return x.attached }

// Attach commits c, whose rules must be valid. Propagate makes it apply on every node.
func (x *Exports) Attach(ctx context.Context, c *registry.Attach) error {
	for _, n := range c.Nodes {
		if _, err := exports.ParseRule(n.Rule); err != nil { // it would stop every node
			return cluster.EINVAL.Errorf("%w", err)
		}
	}
	_, err := x.groups.propose0(ctx, c)
	return err
}

// Detach commits c. Propagate makes it apply on every node.
func (x *Exports) Detach(ctx context.Context, c *registry.Detach) error {
	_, err := x.groups.propose0(ctx, c)
	return err
}

// Propagate returns when no node serves by attachments from before the call. It lists the nodes
// that did not confirm.
func (x *Exports) Propagate(ctx context.Context) (unconfirmed []cluster.NodeID, _ error) {
	return x.propagate(ctx, 0)
}

// refreshAttachments brings a copy up to date. It reads only the addresses that have changed,
// unless the copy is thousands of changes behind.
func refreshAttachments(r registry.View, local *exports.Attachments) error {
	version := r.AttachmentsVersion() // read first, so that a concurrent change causes another load
	if version <= local.Version() {
		return nil
	}
	var records []registry.Attachment
	lists := map[netip.Addr][]exports.Export{}
	changed, known := r.ChangedAddresses(local.Version(), version)
	for _, addr := range changed {
		lists[addr] = nil
		records = append(records, r.AttachmentsAt(addr)...)
	}
	if !known {
		records = r.Attachments()
	}
	if r.AttachmentsVersion() < version { // a closed replica reads as empty
		return errors.New("the replica of group 0 was closed")
	}
	if err := groupAttachments(records, lists); err != nil {
		return err
	}
	if known {
		local.Update(version, lists)
	} else {
		local.Replace(version, lists)
	}
	return nil
}

// groupAttachments adds records to the lists of their addresses. Those of one address must be
// ordered by path.
func groupAttachments(records []registry.Attachment, lists map[netip.Addr][]exports.Export) error {
	rules := map[string][]exports.Rule{} // most claims of a node have the same rule
	for _, a := range records {
		list := lists[a.Address]
		if len(list) > 0 && list[len(list)-1].Path == a.Path {
			continue // two nodes have the address
		}
		if rules[a.Rule] == nil {
			rule, err := exports.ParseRule(a.Rule)
			if err != nil {
				return err
			}
			rules[a.Rule] = []exports.Rule{rule}
		}
		dir := exports.Dir{Volume: a.Volume, Ino: a.Ino, Gen: a.Gen}
		lists[a.Address] = append(list, exports.Export{Path: a.Path, Dir: dir, Rules: rules[a.Rule]})
	}
	return nil
}
