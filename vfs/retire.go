package vfs

import (
	"context"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// retireTimeout bounds how long a volume without a quorum delays Retire.
const retireTimeout = 2 * time.Second

// Retire stops the System like Shutdown, but first records the clients' opens, and afterwards retires its writers.
// Removed files are then not kept for volume.HoldTime, except in the volumes where a step has failed.
// The watchers must know every open of this front-end.
func (s *System) Retire(ctx context.Context) error {
	defer context.AfterFunc(ctx, s.Abort)()
	if s.flush(ctx) != nil {
		return s.Shutdown(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, retireTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, s.Abort)()
	recorded := map[*mount]cluster.WriterID{}
	for _, m := range s.list() {
		if session := m.proposer.writer.Current(); session != nil {
			left, err := m.unlinks.recordOpens(ctx, session, m.opens.all())
			if err == nil && left == 0 && !m.unlinks.failed.Load() {
				recorded[m] = session.ID()
			}
		}
	}
	// A System that is still running would replace the fenced writers.
	err := s.Shutdown(ctx)
	var fences sync.WaitGroup
	for m, id := range recorded {
		fence := fsm.AppendCommand(nil, fsm.Envelope{Time: s.cfg.Now()}, &fsm.FenceWriter{Writer: id, Retired: true})
		fences.Go(func() { _, _, _ = m.Group.Propose(ctx, fence) })
	}
	fences.Wait()
	return err
}
