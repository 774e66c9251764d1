package node

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/doctor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/disk"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
)

// startDoctor starts to repeat the checks of `hawser doctor`, unless the machine is simulated.
func (n *Node) startDoctor() *doctor.Watch {
	w := &doctor.Watch{Conf: n.conf, Disks: n.disks.Listed, Load: n.checkConfiguration}
	w.Conf.Health.Hook = "" // a reload can change it, and the announcer checks the current program
	if n.host.Network == nil && n.host.Device == nil {
		go w.Run(n.ctx) // Close does not wait for it, because a file system may hang
		n.wg.Go(func() { w.Compare(n.ctx, n.comparedHosts) })
	}
	return w
}

// probeHardware checks this node's disks, and its paths to the other nodes.
func (n *Node) probeHardware() []monitor.Finding {
	c := n.conf
	c.Node.Disks = n.disks.Listed()
	return doctor.Hardware(n.ctx, c, n.member.Status())
}

// measureDisk measures the disk of node.data or an open data disk. It writes to no other directory.
func (n *Node) measureDisk(test monitor.DiskTest) (monitor.MeasuredDisk, error) {
	c := *n.settings.Load()
	dir, class := c.Node.Data, disk.ClassOf(c, c.Node.Data)
	if test.Path != "" {
		open := n.disks.All()
		i := disk.Find(open, test.Path)
		if i < 0 {
			return monitor.MeasuredDisk{}, cluster.ENOENT.Errorf("the node has no open disk %q: `hawser status` lists its disks", test.Path)
		}
		if err := cmp.Or(open[i].Failed(), open[i].Unresponsive()); err != nil {
			return monitor.MeasuredDisk{}, err
		}
		dir, class = open[i].Dir(), open[i].Class
	}
	measured := monitor.MeasuredDisk{Path: dir}
	if class != cluster.AnyDisk {
		measured.Class = class.String()
	}
	var err error
	measured.Speed, err = doctor.MeasureDisk(n.ctx, c, dir, test.Bytes)
	return measured, err
}

// checkConfiguration returns the reason why the node could not start with its configuration as that is now.
func (n *Node) checkConfiguration() error {
	_, err := n.readNext()
	if errors.Is(err, errNoSource) {
		return nil
	}
	return err
}

// referenceNodes is the most nodes with which a node compares its settings.
const referenceNodes = 4

// comparedHosts returns the facts of this node and of the first few others that are up. Those with
// the nfs role come first, because they have all the settings. Every node thus compares itself with
// the same first node, so some node reports any difference.
func (n *Node) comparedHosts(ctx context.Context) []monitor.Host {
	r, err := n.member.Registry()
	if err != nil {
		return nil
	}
	var frontEnds, others []monitor.Node
	for _, x := range r.Nodes() {
		switch node := (monitor.Node{ID: x.ID, Addr: x.PeerAddr}); {
		case x.ID == n.member.Self() || x.State != registry.NodeUp:
		case x.Roles.Has(registry.RoleNFS):
			frontEnds = append(frontEnds, node)
		default:
			others = append(others, node)
		}
	}
	nodes := slices.Concat(frontEnds, others)
	nodes = append(nodes[:min(len(nodes), referenceNodes)], monitor.Node{ID: n.member.Self()})
	slices.SortFunc(nodes, func(a, b monitor.Node) int { return cmp.Compare(a.ID, b.ID) })
	return n.monitor.HostsOf(ctx, nodes)
}
