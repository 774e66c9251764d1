package backend

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/wait"
)

// Addresses lists the floating addresses as this node sees them.
func (b *Backend) Addresses(context.Context) ([]member.IdentityStatus, error) {
	if !b.cfg.Member.Member() {
		return nil, member.ErrNotMember
	}
	list := []member.IdentityStatus{}
	for _, i := range b.cfg.Member.Status().Identities {
		if i.Address != "" {
			list = append(list, i)
		}
	}
	return list, nil
}

// AddAddress adds a floating address. Unless req.Force is set, it first checks that no other
// host uses it.
func (b *Backend) AddAddress(ctx context.Context, req api.AddressRequest) error {
	if !req.Force {
		if err := b.checkUnused(ctx, req.Address); err != nil {
			return err
		}
	}
	_, err := b.cfg.Member.AddAddress(ctx, req.Address, req.Group, cluster.NodeID(req.Home))
	return err
}

var errAddressInUse = cluster.EINVAL.Errorf("address in use")

// checkUnused returns errAddressInUse if a host answers for an address that is not floating yet.
// A takeover hook means that ARP does not say where an address is, so there is no probe then.
func (b *Backend) checkUnused(ctx context.Context, address string) error {
	p, err := member.ParseAddress(address)
	front := b.cfg.FrontEnd()
	if err != nil || front == nil || b.cfg.Conf.Addresses.Hook != "" {
		return err
	}
	user, err := front.Probe(ctx, p)
	if err != nil {
		b.cfg.Logger.Warn("failed to check that no host uses a new floating address", "addr", p, "err", err)
	}
	if user == "" {
		return nil
	}
	// This follows the probe, because another node may have added the address meanwhile.
	floating, err := b.cfg.Member.Addresses(ctx)
	if err != nil || slices.ContainsFunc(floating, func(i registry.Identity) bool { return i.Addr.Addr() == p.Addr() }) {
		return err
	}
	return fmt.Errorf("%w: %s has %s. Choose an address that no host uses, or run `hawser address add --force` if that is a router with proxy ARP", errAddressInUse, user, p.Addr())
}

// MoveAddress hands a floating address off to another node.
func (b *Backend) MoveAddress(ctx context.Context, req api.AddressRequest) error {
	return b.cfg.Member.MoveAddress(ctx, req.Address, cluster.NodeID(req.Node))
}

// RemoveAddress removes a floating address and releases its clients' state.
func (b *Backend) RemoveAddress(ctx context.Context, req api.AddressRequest) error {
	return b.cfg.Member.RemoveAddress(ctx, req.Address)
}

// Drain moves a node's floating addresses to other nodes, or cancels that. The node's stores are
// not affected.
func (b *Backend) Drain(ctx context.Context, req api.DrainRequest) error {
	return b.cfg.Member.DrainFrontEnd(ctx, cluster.NodeID(req.Node), req.Drain)
}

// partConfigured names addresses.floating among a node's faults.
const partConfigured = "addresses.floating of this node's configuration"

// AddConfiguredAddresses adds addresses.floating to the cluster, retrying until ctx ends.
// Addresses that already exist are left unchanged.
func (b *Backend) AddConfiguredAddresses(ctx context.Context) {
	pending := slices.Clone(b.cfg.Conf.Addresses.Floating)
	for delay := time.Duration(0); len(pending) > 0 && wait.Sleep(ctx, delay); delay = time.Second {
		pending = slices.DeleteFunc(pending, func(text string) bool { return b.addConfigured(ctx, text) })
	}
}

// addConfigured tries once to add an entry of addresses.floating. It reports whether the outcome
// is final. An address that another host uses is added once that host has given it up.
func (b *Backend) addConfigured(ctx context.Context, text string) (done bool) {
	a, err := conf.ParseFloating(text)
	if err == nil {
		err = b.addFloating(ctx, a)
		refused, ok := errors.AsType[cluster.Errno](err)
		if err != nil && (!ok || refused == cluster.EAGAIN || !b.cfg.Member.Member()) {
			return false
		}
	}
	reason := ""
	if err != nil && !errors.Is(err, cluster.EEXIST) {
		reason = fmt.Sprintf("failed to add %s: %v", text, err)
	}
	if b.cfg.Faults.Set(partConfigured+" ("+text+")", reason) && reason != "" {
		b.cfg.Logger.Error("failed to add a floating address from addresses.floating", "addr", text, "err", err)
	}
	return !errors.Is(err, errAddressInUse)
}

func (b *Backend) addFloating(ctx context.Context, a conf.FloatingAddress) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if err := b.cfg.Member.Ready(ctx); err != nil {
		return err
	}
	if slices.Contains(b.cfg.Conf.Node.Roles, "nfs") && b.cfg.FrontEnd() == nil {
		return cluster.EAGAIN.Errorf("the front-end, which probes for the address, has not started")
	}
	return b.AddAddress(ctx, api.AddressRequest{Address: a.Prefix.String(), Group: a.Group})
}
