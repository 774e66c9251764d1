package vfs

import (
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs/writer"
)

// submit proposes a command of r. That of a striped request is withdrawn when r ends, because
// its client may repeat it through another node without this one being fenced.
func (r *Request) submit(s *writer.Session, o *fsm.Origin, b fsm.Body) (uint64, []byte, error) {
	if !r.striped {
		return s.ProposeFrom(r.ctx, o, b)
	}
	// There is no inode 0, so the substitute fails with ESTALE.
	index, body, err := s.ProposeOrSubstitute(r.ctx, o, b, volume.CommitExtents{})
	if errors.Is(err, cluster.ESTALE) && r.ctx.Err() != nil {
		err = again("committing a write", r.ctx.Err())
	}
	return index, body, err
}
