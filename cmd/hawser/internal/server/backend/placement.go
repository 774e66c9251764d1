package backend

import (
	"context"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/impact"
	"github.com/hawserfs/hawser/internal/wait"
)

// placementCheck decides whether the nodes and their stores can serve a class.
type placementCheck struct {
	member  *member.Node
	repairs *jobs.Repairs
}

// check returns an error if the blobs of a class cannot be placed, or if its disk class would
// reduce their redundancy.
func (p *placementCheck) check(c cluster.Class) error {
	return p.repairs.CheckDisks(c)
}

// warning says which racks and other pools a volume's data of a class would depend on, or returns "".
func (p *placementCheck) warning(v *member.Volume, c cluster.Class) string {
	stores, _ := p.repairs.Stores()
	return impact.ClassWarning(p.member.Status().Nodes, stores, v.Record(), c)
}

// waitForSets waits until a volume has replica sets for the disk class of c. They are created
// when the class is first used.
func waitForSets(ctx context.Context, v *member.Volume, c cluster.Class) error {
	for c.Disk != cluster.AnyDisk {
		for _, s := range v.View().OpenSets() {
			if s.Disk == c.Disk && s.Copies == max(1, c.Copies) && s.Code.IsZero() && s.State == volume.Writable {
				return nil
			}
		}
		if !wait.Sleep(ctx, 10*time.Millisecond) {
			return fmt.Errorf("waiting for replica sets on disks of class %v: the leader of volume %s and disks of that class must be up: %w", c.Disk, v.Name(), ctx.Err())
		}
	}
	return nil
}
