package member

import (
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/runner"
)

// links reports the broken links, and the clients that wait because of them.
func (d *diagnosis) links() {
	v := d.n.links.view()
	if v.Intact() {
		return
	}
	callers, narrow := map[cluster.NodeID][]string{}, map[cluster.NodeID][]string{}
	for _, link := range v.Broken() {
		switch {
		case !v.Narrow(link) || v.Silent(link.To):
			callers[link.To] = append(callers[link.To], string(link.From))
		case link.From > link.To || v.Reaches(link.To, link.From): // once for both directions
			narrow[link.To] = append(narrow[link.To], string(link.From))
		}
	}
	for _, node := range d.r.Nodes() {
		if others := strings.Join(narrow[node.ID], ", "); others != "" {
			d.Add(problem.LinkNarrow, string(node.ID), "large packets are lost between node %s and %s, while small ones arrive: check the MTU", node.ID, others)
		}
		from := strings.Join(callers[node.ID], ", ")
		switch {
		case from == "":
		case !v.Silent(node.ID) && !d.n.links.mayHaveStopped(node.ID):
			d.Add(problem.LinkBroken, string(node.ID), "node %s is running, but cannot be reached at %s from %s", node.ID, node.PeerAddr, from)
		case node.State == registry.NodeUp: // otherwise it is reported as down
			d.Add(problem.NodeUnreachable, string(node.ID), "node %s cannot be reached at %s from %s", node.ID, node.PeerAddr, from)
		}
	}
	if g, ok := d.unlinkedGroup(v, d.s.Self); ok {
		d.Add(problem.CutOff, string(d.s.Self), "clients of node %s wait: broken links separate it from the leader or the quorum of group %d", d.s.Self, g)
	}
	for _, i := range d.r.Identities() {
		if g, ok := d.unlinkedGroup(v, i.Node); ok && i.Floating() && !v.Silent(i.Node) && (g == cluster.ClusterGroup || i.Pool == d.r.NodePool(d.s.Self)) {
			d.Add(problem.AddressCutOff, i.Addr.String(), "clients of address %s wait: broken links separate its node %s from the leader or the quorum of group %d", i.Addr, i.Node, g)
		}
	}
}

// unsteadyLinks reports the links that lose packets or keep breaking.
func (d *diagnosis) unsteadyLinks() {
	for _, r := range d.n.links.view().Reports() {
		for _, to := range r.Lossy {
			d.Add(problem.LinkLossy, string(to), "the link from node %s to %s loses packets steadily", r.Node, to)
		}
		for _, to := range r.Flapping {
			d.Add(problem.LinkFlapping, string(to), "the link from node %s to %s keeps breaking and recovering", r.Node, to)
		}
	}
}

// unlinkedGroup returns a group whose running leader is not linked with a node or, if the node
// is that leader, with a quorum.
func (d *diagnosis) unlinkedGroup(v *linkView, node cluster.NodeID) (cluster.GroupID, bool) {
	i := slices.IndexFunc(d.s.Groups, func(g GroupStatus) bool {
		if g.Leader != node {
			return !v.Silent(g.Leader) && !v.Linked(node, g.Leader)
		}
		margin := 0
		for _, m := range g.Members {
			if m.Voter && v.Linked(node, m.Node) {
				margin++
			} else if m.Voter {
				margin--
			}
		}
		return node != "" && margin <= 0
	})
	if i < 0 {
		return 0, false
	}
	return d.s.Groups[i].ID, true
}

// explainByLink marks err as expected if this node cannot talk to another, which health reports.
func (hc *health) explainByLink(node cluster.NodeID, err error) error {
	if v := hc.links.view(); v.Silent(node) || !v.Linked(hc.cfg.Self, node) {
		return runner.Expected(err)
	}
	return err
}

// explainByGroup0 marks err as expected if this node cannot talk to a leader of group 0.
func (hc *health) explainByGroup0(err error) error {
	zero, closed := hc.groups.group0()
	if closed != nil {
		return runner.Expected(err)
	}
	leader, led := zero.group.Leader()
	if !led {
		return runner.Expected(err)
	}
	return hc.explainByLink(leader, err)
}

// explainByPool marks err as expected if a volume of a pool has no leader.
func (hc *health) explainByPool(r registry.View, pool string, held bool, err error) error {
	if err == nil {
		return nil
	}
	leaderless := func(v *Volume) bool {
		_, led := v.Group.Leader()
		return !led && v.Record().Pool == pool
	}
	p, _ := r.Pool(pool)
	d := diagnosis{r: r, t: hc.view()}
	if !held && len(p.Volumes) > 0 {
		d.otherPool(p)
	}
	if len(d.List) > 0 || slices.ContainsFunc(hc.groups.Volumes(), leaderless) {
		return runner.Expected(err)
	}
	return err
}
