package selfservice

import (
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/warm"
	"github.com/hawserfs/hawser/vfs"
)

// This file starts a warm-up for a user who has begun to read all of a sealed tree through this node.
//
// Each of the nodes that share an epoch reads an unpredictable part of the tree, so their warm-ups would multiply
// the traffic between nodes. A node therefore announces an epoch well before it would warm the tree, and an
// announcement from another node prevents or cancels the warm-up. A lost announcement costs one budget of traffic.

const (
	// A node announces an epoch at announceMisses. It warms the tree after epochMisses, if the missed files are also
	// 1/epochShare of the tree's bytes. Fewer files are only a sample.
	announceMisses = 16
	epochMisses    = 64
	epochShare     = 32
	// epochPause is the time without a miss that ends an epoch.
	epochPause = 10 * time.Minute
	maxEpochs  = 4096 // the latest epochs, which a node is certain to remember
)

// An epoch is a user's series of cache misses in a sealed tree. It gets at most one warm-up.
// Its taskKey has no name, so a user who asks for a warm-up of all nodes does not join that of the epoch.
type epoch struct {
	latest        time.Time
	misses, bytes uint64
	recent        [epochMisses]cluster.Ino // the latest missed files; all clients of a job may wait for the same one
	decided       bool                     // its warm-up has started, or another node shares the epoch
}

// continueEpoch returns the current epoch of a key, which may be new. The caller holds mu.
func (s *Service) continueEpoch(key taskKey) *epoch {
	e, ok := s.epochs.Renew(key, maxEpochs)
	if !ok || time.Since(e.latest) > epochPause {
		e = new(epoch)
		s.epochs.PutBounded(key, e, maxEpochs)
	}
	e.latest = time.Now()
	return e
}

// NoteMiss records that a user has waited for a file below call.Dir, which is part of
// a sealed tree of treeBytes. Package vfs calls it.
func (s *Service) NoteMiss(call vfs.ControlCall, file *vfs.Attr, treeBytes uint64) {
	key := taskKey{uid: call.Cred.UID, dir: call.Dir}
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.continueEpoch(key)
	if slices.Contains(e.recent[:], file.Ino) {
		return
	}
	e.recent[e.misses%epochMisses] = file.Ino
	e.misses++
	e.bytes += file.Size
	if e.misses == announceMisses {
		s.tasks.launch(key, call.Payer, glances, func(ctx context.Context, _ *task, _ lane) ([]byte, error) {
			return nil, s.cfg.AnnounceEpoch(ctx, key.dir, key.uid)
		})
	}
	if e.decided || e.misses < epochMisses || e.bytes < treeBytes/epochShare {
		return
	}
	e.decided = true
	call.Cred.GIDs = slices.Clone(call.Cred.GIDs) // the request's memory is used again
	s.tasks.launch(key, call.Payer, epochWarmUps, func(ctx context.Context, x *task, _ lane) ([]byte, error) {
		// Reading a damaged record panics. That fails a client's request for its file, and must not end the process here.
		defer func() { _ = recover() }()
		v, err := s.volume(&call)
		if err != nil {
			return nil, err
		}
		ctx, end := v.While(ctx)
		defer end()
		user := warm.User{Cred: call.Cred, EpochBytes: treeBytes, Bandwidth: x.bandwidth, Charge: x.charge}
		_, err = s.cfg.Warm(ctx, v, cluster.Attr{Ino: key.dir.Ino, Type: cluster.TypeDirectory}, user)
		return nil, err
	})
}

// ShareEpoch records another node's announcement that a user reads a sealed directory through that node.
func (s *Service) ShareEpoch(dir vfs.File, uid uint32) {
	key := taskKey{uid: uid, dir: dir}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.continueEpoch(key).decided = true
	if x := s.tasks.unfinishedWarmUps()[key]; x != nil {
		s.tasks.cancel(key, x)
	}
}
