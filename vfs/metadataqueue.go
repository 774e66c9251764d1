package vfs

import (
	"context"

	"github.com/hawserfs/hawser/internal/ioqueue"
)

// A node reads a bounded number of metadata blocks at a time, and the other reads wait in the order of
// their arrival. A volume's apply, a takeover and the jobs are in that line too, so a crowd must not be.
// While the disk is saturated, new requests therefore wait in front of it, where users take turns. Only
// the first of them is in the line. It holds nothing once it has passed, so it cannot deadlock.

// Admitter is the part of FS that delays new requests during an overload.
type Admitter interface {
	// Admit returns when a user's request may start, or has waited as long as any queue allows.
	Admit(ctx context.Context, uid uint32)
}

// MetadataLoads is the line of a node's reads of uncached metadata; *fsm.Cache is one.
type MetadataLoads interface {
	// Saturated reports whether a further read would wait. It must not block.
	Saturated() bool
	// AwaitLoads waits until the reads that wait now have started, or ctx ends.
	AwaitLoads(ctx context.Context)
}

var metadataTurn = ioqueue.Cost{Reads: 1}

// Admit implements Admitter.
func (s *System) Admit(ctx context.Context, uid uint32) {
	loads := s.cfg.MetadataLoads
	if !loads.Saturated() {
		return
	}
	queue := s.queues.of(Source{Kind: FromMetadata})
	if queue.Enter(ctx, ioqueue.Client(uid), metadataTurn) != nil {
		return // the request may need nothing from the disk
	}
	defer queue.Leave(metadataTurn)
	ctx, cancel := context.WithTimeout(ctx, ioqueue.MaxWait)
	defer cancel()
	loads.AwaitLoads(ctx)
}
