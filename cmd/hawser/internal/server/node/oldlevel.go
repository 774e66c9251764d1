package node

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/disk"
	"github.com/hawserfs/hawser/conf"
)

// RaiseOldLevel must precede Start. If the node's cluster was stored below cluster.OldestLevel, it waits
// until that level is reached (see member.RaiseOldLevel), and opens no store and no volume meanwhile. The
// admin socket answers every request with the reason for the wait, from the moment when listening is called.
func RaiseOldLevel(ctx context.Context, c conf.Config, log *slog.Logger, listening func()) (err error) {
	cfg := groupConfig(c, log)
	tooOld := cfg.CheckServes()
	if tooOld == nil {
		return nil
	}
	cfg.RDMA = func() member.RDMAState {
		if usesRDMA(c) {
			return member.RDMAFailing // it serves nothing yet
		}
		return ""
	}
	lock, err := disk.LockDir(c.Node.Data)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	// The endpoint would log each connection of an older node, many times a second, and bury the advice.
	if cfg.Peer, err = listenPeer(c, nil, slog.New(slog.DiscardHandler)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cfg.Peer.Close()) }()

	var reason atomic.Pointer[error]
	reason.Store(&tooOld)
	refusal := func() error {
		return cluster.EAGAIN.Errorf("node %s has not started yet: %v", c.Node.Name, *reason.Load())
	}
	admin, err := api.Listen(c.Listen.Admin, &api.Endpoints{}, log, api.Refusing(refusal))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, admin.Close()) }()
	listening()

	log.Info("the data is from an older release; raising its feature level once the other nodes run this program", "feature_level", cluster.OldestLevel)
	return member.RaiseOldLevel(ctx, cfg, func(why error) {
		reason.Store(&why)
		log.Error("this node cannot start yet", "reason", why)
	})
}
