package backend

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/failover"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/wait"
)

// addressService manages the floating addresses.
type addressService struct {
	member    *member.Node
	conf      conf.Addresses
	servesNFS bool // this node has the nfs role
	frontEnd  func() *failover.FrontEnd
	faults    *problem.Faults
	log       *slog.Logger
}

// Addresses lists the floating addresses as this node sees them.
func (svc *addressService) Addresses(context.Context) ([]member.IdentityStatus, error) {
	if !svc.member.Member() {
		return nil, member.ErrNotMember
	}
	list := []member.IdentityStatus{}
	for _, i := range svc.member.Status().Identities {
		if i.Address != "" {
			list = append(list, i)
		}
	}
	return list, nil
}

// AddAddress adds a floating address. Unless req.Force is set, it first checks that no other
// host uses it.
func (svc *addressService) AddAddress(ctx context.Context, req api.AddressRequest) error {
	if !req.Force {
		if err := svc.checkUnused(ctx, req.Address); err != nil {
			return err
		}
	}
	if req.Pool == "" {
		_, err := svc.member.AddAddress(ctx, req.Address, req.Group, cluster.NodeID(req.Home))
		return err
	}
	pool, err := registry.ParsePool(req.Pool)
	if err == nil {
		_, err = svc.member.AddAddressIn(ctx, req.Address, req.Group, cluster.NodeID(req.Home), pool)
	}
	return err
}

var errAddressInUse = cluster.EINVAL.Errorf("address in use")

// checkUnused returns errAddressInUse if a host answers for an address that is not floating yet.
// A takeover hook means that ARP does not say where an address is, so there is no probe then.
func (svc *addressService) checkUnused(ctx context.Context, address string) error {
	p, err := member.ParseAddress(address)
	front := svc.frontEnd()
	if err != nil || front == nil || svc.conf.Hook != "" {
		return err
	}
	user, err := front.Probe(ctx, p)
	if err != nil {
		svc.log.Warn("failed to check that no host uses a new floating address", "addr", p, "err", err)
	}
	if user == "" {
		return nil
	}
	// This follows the probe, because another node may have added the address meanwhile.
	floating, err := svc.member.Addresses(ctx)
	if err != nil || slices.ContainsFunc(floating, func(i registry.Identity) bool { return i.Addr.Addr() == p.Addr() }) {
		return err
	}
	return fmt.Errorf("%w: %s has %s. Choose an address that no host uses, or run `hawser address add --force` if that is a router with proxy ARP", errAddressInUse, user, p.Addr())
}

// MoveAddress hands a floating address off to another node.
func (svc *addressService) MoveAddress(ctx context.Context, req api.AddressRequest) error {
	return svc.member.MoveAddress(ctx, req.Address, cluster.NodeID(req.Node))
}

// RemoveAddress removes a floating address and releases its clients' state.
func (svc *addressService) RemoveAddress(ctx context.Context, req api.AddressRequest) error {
	return svc.member.RemoveAddress(ctx, req.Address)
}

// Drain moves a node's floating addresses to other nodes, or cancels that. The node's stores are
// not affected.
func (svc *addressService) Drain(ctx context.Context, req api.DrainRequest) error {
	return svc.member.DrainFrontEnd(ctx, cluster.NodeID(req.Node), req.Drain)
}

// partConfigured names addresses.floating among a node's faults.
const partConfigured = "addresses.floating of this node's configuration"

// addAllConfigured adds addresses.floating to this node's pool, retrying until ctx ends.
// Addresses that already exist are left unchanged, and those that were removed stay away.
func (svc *addressService) addAllConfigured(ctx context.Context) {
	pending := slices.Clone(svc.conf.Floating)
	for delay := time.Duration(0); len(pending) > 0 && wait.Sleep(ctx, delay); delay = time.Second {
		pending = slices.DeleteFunc(pending, func(text string) bool { return svc.addConfigured(ctx, text) })
	}
}

// addConfigured tries once to add an entry of addresses.floating. It reports whether the outcome
// is final. An address that another host uses is added once that host has given it up.
func (svc *addressService) addConfigured(ctx context.Context, text string) (done bool) {
	a, err := conf.ParseFloating(text)
	if err == nil {
		err = svc.addFloating(ctx, a)
		refused, ok := errors.AsType[cluster.Errno](err)
		if err != nil && (!ok || refused == cluster.EAGAIN || !svc.member.Member()) {
			return false
		}
	}
	reason := ""
	if err != nil && !errors.Is(err, cluster.EEXIST) {
		reason = fmt.Sprintf("failed to add %s: %v", text, err)
	}
	if svc.faults.Set(partConfigured+" ("+text+")", reason) && reason != "" {
		svc.log.Error("failed to add a floating address from addresses.floating", "addr", text, "err", err)
	}
	return !errors.Is(err, errAddressInUse)
}

func (svc *addressService) addFloating(ctx context.Context, a conf.FloatingAddress) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if err := svc.member.Ready(ctx); err != nil {
		return err
	}
	if svc.servesNFS && svc.frontEnd() == nil {
		return cluster.EAGAIN.Errorf("the front-end, which probes for the address, has not started")
	}
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return err
	}
	// Deciding both from one view keeps a removal that is under way from being undone.
	ip := a.Prefix.Addr()
	if slices.ContainsFunc(r.Identities(), func(i registry.Identity) bool { return i.Addr.Addr() == ip }) {
		return nil
	}
	if r.AddressWasRemoved(ip) {
		svc.log.Warn("ignored an item of addresses.floating that was removed: delete the item, or run `hawser address add`", "addr", a.Prefix)
		return nil
	}
	return svc.AddAddress(ctx, api.AddressRequest{Address: a.Prefix.String(), Group: a.Group, Pool: registry.PoolTitle(svc.member.Pool())})
}
