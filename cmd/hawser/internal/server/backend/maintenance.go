package backend

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/maintenance"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/wait"
)

// maintenanceService begins and ends planned outages.
type maintenanceService struct {
	member  *member.Node
	routed  *api.Endpoints
	process *maintenance.Process
	log     *slog.Logger
}

// maxOutage is the longest planned outage. It equals the limit of repair.after.
const maxOutage = 720 * time.Hour

// handoverWait is how long a new maintenance waits for the node to hand over its work.
const handoverWait = 30 * time.Second

// checkOutage returns an error if an outage of a duration cannot be recorded.
func (svc *maintenanceService) checkOutage(d time.Duration) error {
	switch {
	case !svc.member.Member():
		return member.ErrNotMember
	case d < time.Second || d > maxOutage:
		return cluster.EINVAL.Errorf("the duration is %v: it must be between 1s and 30 days", d)
	}
	return registry.FeatureMaintenance.Check(svc.member.Level())
}

// BeginMaintenance takes a node out of service for a time. Unless req.Force is set, it refuses a
// node that is not safe to stop.
func (svc *maintenanceService) BeginMaintenance(ctx context.Context, req api.NodeMaintenanceRequest) (api.NodeMaintenance, error) {
	out := api.NodeMaintenance{Node: cluster.NodeID(req.Node)}
	if err := svc.checkOutage(req.For); err != nil {
		return out, err
	}
	outages, err := svc.recordIfSafe(ctx, req)
	for errors.Is(err, cluster.ECONFLICT) {
		outages, err = svc.recordIfSafe(ctx, req)
	}
	if err != nil {
		return out, err
	}
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return out, err
	}
	m, ok := r.Maintenance(out.Node)
	if !ok {
		return out, cluster.EAGAIN.Errorf("the maintenance of node %s has already ended: see `hawser events`", req.Node)
	}
	out.Until, out.Warnings = time.Unix(0, int64(m.Until())).UTC(), outages
	svc.log.Info("a node is in maintenance", event.Node.Attr(), "peer", req.Node, "until", out.Until)
	if len(outages) == 0 { // otherwise there may be no node to take over
		out.Warnings = svc.awaitHandover(ctx, out.Node)
	}
	if own, ok := r.OwnIdentity(out.Node); ok && r.HasClients(own.ID) && !m.Restart {
		out.Warnings = append(out.Warnings, fmt.Sprintf("%d NFSv4 clients use the node's static address: they wait while it is stopped, and lose their locks after health.fence_after", r.ClientCount(own.ID)))
	}
	return out, nil
}

// recordIfSafe commits a maintenance, and returns the outages that req.Force has accepted. It fails
// with ECONFLICT if another maintenance has begun during its check.
func (svc *maintenanceService) recordIfSafe(ctx context.Context, req api.NodeMaintenanceRequest) ([]string, error) {
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return nil, err
	}
	begin := registry.BeginMaintenance{Node: cluster.NodeID(req.Node), For: req.For, Restart: req.Restart}
	if node, ok := r.Node(begin.Node); !ok || node.State == registry.NodeRemoved {
		return nil, cluster.ENOENT.Errorf("there is no node %q: `hawser status` lists them", req.Node)
	}
	planned := r.Maintenances()
	for _, m := range planned {
		begin.Checked = max(begin.Checked, m.ID)
	}
	c, err := svc.routed.SafeToStop(ctx, req.Node)
	if err != nil {
		err = unchecked(&c, req.Force, err)
	}
	if err != nil {
		return nil, err
	}
	if len(c.Reasons) > 0 && !req.Force {
		return nil, cluster.EAGAIN.Errorf("node %s is not safe to stop: %s. Fix that, or override it with --force", req.Node, strings.Join(c.Reasons, "; "))
	}
	if m, ok := planned.Of(begin.Node); ok && !m.Restart && req.Restart {
		return c.Reasons, nil // a restart does not shorten the administrator's maintenance
	}
	return c.Reasons, svc.member.BeginMaintenance(ctx, begin)
}

// awaitHandover waits until a node has neither a floating address nor a leadership. It describes
// what is left after handoverWait.
func (svc *maintenanceService) awaitHandover(ctx context.Context, node cluster.NodeID) []string {
	for end := time.Now().Add(handoverWait); ; {
		status, err := svc.routed.Status(ctx)
		if err != nil {
			return []string{"failed to follow the handover: " + err.Error()}
		}
		left := notHandedOver(status.Cluster, node)
		if len(left) == 0 || time.Now().After(end) || !wait.Sleep(ctx, 200*time.Millisecond) {
			return left
		}
	}
}

func notHandedOver(s member.Status, node cluster.NodeID) (left []string) {
	for _, i := range s.Identities {
		switch {
		case i.Address == "":
		case i.Node == node:
			left = append(left, fmt.Sprintf("the node still has address %s, which moves when it stops", i.Address))
		case i.State == "taking over":
			left = append(left, fmt.Sprintf("node %s is still taking over address %s", i.Node, i.Address))
		}
	}
	for _, g := range s.Groups {
		switch g.Leader {
		case node:
			left = append(left, fmt.Sprintf("the node still leads group %d, which moves when it stops", g.ID))
		case "":
			left = append(left, fmt.Sprintf("group %d has no leader yet", g.ID))
		}
	}
	return left
}

// EndMaintenance ends the maintenance of a node, if it has one.
func (svc *maintenanceService) EndMaintenance(ctx context.Context, name string) error {
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return err
	}
	if _, ok := r.Node(cluster.NodeID(name)); !ok {
		return cluster.ENOENT.Errorf("there is no node %q: `hawser status` lists them", name)
	}
	if _, ok := r.Maintenance(cluster.NodeID(name)); !ok {
		return nil
	}
	if err := svc.member.EndMaintenance(ctx, registry.EndMaintenance{Node: cluster.NodeID(name)}); err != nil {
		return err
	}
	svc.log.Info("the maintenance of a node has ended", event.Node.Attr(), "peer", name)
	return nil
}

// Processes asks every node about its server process.
func (svc *maintenanceService) Processes(ctx context.Context) ([]api.Process, error) {
	return svc.process.List(ctx)
}

// PlanRestart makes the restart of every node due.
func (svc *maintenanceService) PlanRestart(ctx context.Context) error {
	return svc.process.PlanRestart(ctx)
}

// RestartNode makes a node restart.
func (svc *maintenanceService) RestartNode(ctx context.Context, req api.RestartRequest) error {
	return svc.process.RestartNode(ctx, req)
}

// PowerDown stops every node.
func (svc *maintenanceService) PowerDown(ctx context.Context, req api.PowerDownRequest) (api.PowerDown, error) {
	if err := svc.checkOutage(req.Wait); err != nil {
		return api.PowerDown{}, err
	}
	return svc.process.PowerDown(ctx, req.Wait)
}
