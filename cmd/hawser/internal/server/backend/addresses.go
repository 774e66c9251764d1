package backend

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/wait"
)

// Addresses implements api.Backend.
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

// AddAddress implements api.Backend.
func (b *Backend) AddAddress(ctx context.Context, req api.AddressRequest) error {
	_, err := b.cfg.Member.AddAddress(ctx, req.Address, req.Group, cluster.NodeID(req.Home))
	return err
}

// MoveAddress implements api.Backend.
func (b *Backend) MoveAddress(ctx context.Context, req api.AddressRequest) error {
	return b.cfg.Member.MoveAddress(ctx, req.Address, cluster.NodeID(req.Node))
}

// RemoveAddress implements api.Backend.
func (b *Backend) RemoveAddress(ctx context.Context, req api.AddressRequest) error {
	return b.cfg.Member.RemoveAddress(ctx, req.Address)
}

// Drain implements api.Backend.
func (b *Backend) Drain(ctx context.Context, req api.DrainRequest) error {
	return b.cfg.Member.DrainFrontEnd(ctx, cluster.NodeID(req.Node), req.Drain)
}

// partConfigured names addresses.floating among a node's faults.
const partConfigured = "addresses.floating of this node's configuration"

// AddConfiguredAddresses adds addresses.floating to the cluster, retrying until ctx ends.
// Addresses that already exist are left unchanged.
func (b *Backend) AddConfiguredAddresses(ctx context.Context) {
	for _, text := range b.cfg.Conf.Addresses.Floating {
		a, err := conf.ParseFloating(text)
		for err == nil {
			if err = b.addFloating(ctx, a); err == nil || errors.Is(err, cluster.EEXIST) {
				b.cfg.Faults.Set(partConfigured, "")
				break
			}
			var refused cluster.Errno
			if !b.cfg.Member.Member() || errors.As(err, &refused) && refused == cluster.EAGAIN || !errors.As(err, &refused) {
				err = nil // it is tried again
			}
			if err == nil && !wait.Sleep(ctx, time.Second) {
				return
			}
		}
		if err != nil && !errors.Is(err, cluster.EEXIST) {
			b.cfg.Logger.Error("failed to add a floating address from addresses.floating", "addr", text, "err", err)
			b.cfg.Faults.Set(partConfigured, fmt.Sprintf("failed to add %s: %v", text, err))
		}
	}
}

func (b *Backend) addFloating(ctx context.Context, a conf.FloatingAddress) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if err := b.cfg.Member.Ready(ctx); err != nil {
		return err
	}
	_, err := b.cfg.Member.AddAddress(ctx, a.Prefix.String(), a.Group, "")
	return err
}
