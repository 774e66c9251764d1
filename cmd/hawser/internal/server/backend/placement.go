package backend

import (
	"context"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/impact"
	"github.com/hawserfs/hawser/internal/wait"
)

var (
	featureMinCopies = fsm.Feature{Name: "classes with min_copies", Level: cluster.Level2}
	featureReadAhead = fsm.Feature{Name: "classes with readahead", Level: cluster.Level3}
)

// placementCheck decides whether the nodes and their stores can serve a class.
type placementCheck struct {
	member  *member.Node
	repairs *jobs.Repairs
}

// check returns an error if a class needs a higher feature level, if its blobs cannot
// be placed, or if its disk class would reduce their redundancy.
func (p *placementCheck) check(c cluster.Class) error {
	if err := featureReadAhead.Check(p.member.Level()); err != nil && c.ReadAhead != cluster.AdaptiveReadAhead {
		return err
	}
	if err := featureMinCopies.Check(p.member.Level()); err != nil && c.MinCopies != 0 {
		return err
	}
	return p.repairs.CheckDisks(c)
}

// warning says which racks and other pools a volume's data of a class would depend on, or returns "".
func (p *placementCheck) warning(v *member.Volume, c cluster.Class) string {
	stores, _ := p.repairs.Stores()
	return impact.ClassWarning(p.member.Status().Nodes, stores, v.Record(), c)
}

// waitForStripeSupport waits a moment until all nodes are known to understand a class with a
// stripe unit.
func (p *placementCheck) waitForStripeSupport(ctx context.Context, c cluster.Class) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	for c.Unit != cluster.NoUnit && !p.member.Know(member.StripeUnits) {
		if !wait.Sleep(ctx, 20*time.Millisecond) {
			return cluster.EAGAIN.Errorf("unit=%v needs stripe unit support, which some nodes have not reported: "+
				"start, upgrade or remove them (see `hawser status`)", c.Unit)
		}
	}
	return nil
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
