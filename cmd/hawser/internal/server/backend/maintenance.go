package backend

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/impact"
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
	return nil
}

// BeginMaintenance takes a node, or all nodes of a rack, out of service for a time. Unless req.Force
// is set, it refuses if they are not safe to stop.
func (svc *maintenanceService) BeginMaintenance(ctx context.Context, req api.NodeMaintenanceRequest) (api.NodeMaintenance, error) {
	out := api.NodeMaintenance{Node: cluster.NodeID(req.Node), Rack: req.Rack}
	if err := svc.checkOutage(req.For); err != nil {
		return out, err
	}
	nodes, err := svc.nodesOf(ctx, req)
	if err != nil {
		return out, err
	}
	outages, err := svc.recordIfSafe(ctx, req, nodes)
	for errors.Is(err, cluster.ECONFLICT) {
		outages, err = svc.recordIfSafe(ctx, req, nodes)
	}
	if err != nil {
		return out, err
	}
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return out, err
	}
	var static []string
	for _, node := range nodes {
		m, ok := r.Maintenance(node)
		if !ok {
			return out, cluster.EAGAIN.Errorf("the maintenance of node %s has already ended: see `hawser events`", node)
		}
		until := time.Unix(0, int64(m.Until())).UTC()
		if out.Until.IsZero() { // the first maintenance expires first
			out.Until = until
		}
		svc.log.Info("a node is in maintenance", event.Node.Attr(), "peer", string(node), "until", until)
		if own, ok := r.OwnIdentity(node); ok && r.HasClients(own.ID) && !m.Restart {
			static = append(static, fmt.Sprintf("%d NFSv4 clients use the static address of node %s: they wait while it is stopped, and lose their locks after health.fence_after", r.ClientCount(own.ID), node))
		}
	}
	out.Nodes, out.Warnings = nodes, outages
	if len(outages) == 0 { // otherwise there may be no node to take over
		out.Warnings = svc.awaitHandover(ctx, nodes)
	}
	out.Warnings = append(out.Warnings, static...)
	return out, nil
}

func domainOf(req api.NodeMaintenanceRequest) impact.Domain {
	if req.Rack != "" {
		return impact.Rack(req.Rack)
	}
	return impact.Node(cluster.NodeID(req.Node))
}

// nodesOf returns the members that a request names.
func (svc *maintenanceService) nodesOf(ctx context.Context, req api.NodeMaintenanceRequest) ([]cluster.NodeID, error) {
	if req.Node != "" && req.Rack != "" {
		return nil, cluster.EINVAL.Errorf("name either a node or a rack")
	}
	if _, err := svc.member.RegistryAt(ctx); err != nil {
		return nil, err
	}
	isRemoved := func(n member.NodeStatus) bool { return n.State == registry.NodeRemoved.String() }
	return domainOf(req).Find(slices.DeleteFunc(svc.member.Status().Nodes, isRemoved))
}

// recordIfSafe commits a maintenance for each of the request's nodes, and returns the outages that req.Force has
// accepted. It fails with ECONFLICT if another maintenance has begun since its check.
func (svc *maintenanceService) recordIfSafe(ctx context.Context, req api.NodeMaintenanceRequest, nodes []cluster.NodeID) ([]string, error) {
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return nil, err
	}
	begin := registry.BeginMaintenance{For: req.For, Restart: req.Restart}
	planned := r.Maintenances()
	for _, m := range planned {
		begin.Checked = max(begin.Checked, m.ID)
	}
	c, err := svc.routed.SafeToStopEither(ctx, req.Node, req.Rack)
	if err != nil {
		err = unchecked(&c, req.Force, err)
	}
	if err != nil {
		return nil, err
	}
	if len(c.Reasons) > 0 && !req.Force {
		return nil, cluster.EAGAIN.Errorf("%v is not safe to stop: %s. Fix that, or override it with --force", domainOf(req), strings.Join(c.Reasons, "; "))
	}
	for _, begin.Node = range nodes {
		if m, ok := planned.Of(begin.Node); ok && !m.Restart && req.Restart {
			continue // a restart does not shorten the administrator's maintenance
		}
		begin.Checked, err = svc.record(ctx, begin)
		if err != nil {
			return nil, err
		}
	}
	return c.Reasons, nil
}

// record commits a maintenance, and returns the value of Checked for the next node of the same safety check.
// A record with this Checked proves that no unchecked maintenance had begun before it, so its ID can serve.
func (svc *maintenanceService) record(ctx context.Context, begin registry.BeginMaintenance) (checked uint64, err error) {
	if err := svc.member.BeginMaintenance(ctx, begin); err != nil {
		return 0, err
	}
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return 0, err
	}
	if m, ok := r.Maintenance(begin.Node); ok && m.Checked == begin.Checked {
		return m.ID, nil
	}
	return begin.Checked, nil
}

// awaitHandover waits until some nodes have neither a floating address nor a leadership. It describes
// what is left after handoverWait.
func (svc *maintenanceService) awaitHandover(ctx context.Context, nodes []cluster.NodeID) []string {
	for end := time.Now().Add(handoverWait); ; {
		status, err := svc.routed.Status(ctx)
		if err != nil {
			return []string{"failed to follow the handover: " + err.Error()}
		}
		left := notHandedOver(status.Cluster, nodes)
		if len(left) == 0 || time.Now().After(end) || !wait.Sleep(ctx, 200*time.Millisecond) {
			return left
		}
	}
}

func notHandedOver(s member.Status, nodes []cluster.NodeID) (left []string) {
	for _, i := range s.Identities {
		switch {
		case i.Address == "":
		case slices.Contains(nodes, i.Node):
			left = append(left, fmt.Sprintf("node %s still has address %s, which moves when it stops", i.Node, i.Address))
		case i.State == "taking over":
			left = append(left, fmt.Sprintf("node %s is still taking over address %s", i.Node, i.Address))
		}
	}
	for _, g := range s.Groups {
		switch {
		case slices.Contains(nodes, g.Leader):
			left = append(left, fmt.Sprintf("node %s still leads group %d, which moves when it stops", g.Leader, g.ID))
		case g.Leader == "":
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
