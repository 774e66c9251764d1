package backend

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/nfsd/state"
)

// maxNamedOpeners bounds the addresses in a notice.
const maxNamedOpeners = 50

// openerNotices names the clients whose open files stay in the volumes of a removed junction.
func (svc *junctionService) openerNotices(ctx context.Context, c *junctionChange) (notices []string) {
	clients, missing := svc.monitor.Openers(ctx, c.frontEnds(), c.volumes)
	records := readClientRecords(c.registry)
	slices.Sort(clients)
	var hosts []string
	for _, id := range slices.Compact(clients) {
		if record, ok := records[id]; ok {
			_, host := state.Describe(record)
			hosts = append(hosts, host)
		}
	}
	slices.Sort(hosts)
	hosts = slices.Compact(hosts)
	if more := len(hosts) - maxNamedOpeners; more > 0 {
		hosts = append(hosts[:maxNamedOpeners], fmt.Sprintf("and %d more", more))
	}
	if len(hosts) > 0 {
		notices = append(notices, fmt.Sprintf("these NFSv4 clients have open or delegated files in %s: %s", c.subject(), strings.Join(hosts, ", ")))
	}
	var silent []cluster.NodeID
	for _, m := range missing {
		silent = append(silent, m.Node)
	}
	if len(silent) > 0 {
		notices = append(notices, fmt.Sprintf("the nodes %v have not said which of their clients have open files in %s", silent, c.subject()))
	}
	return notices
}

// frontEnds returns the running nodes that serve the volumes.
func (c *junctionChange) frontEnds() (nodes []monitor.Node) {
	pools := map[string]bool{}
	for _, id := range c.volumes {
		v, _ := c.registry.Volume(id)
		pools[v.Pool] = true
	}
	for _, n := range c.registry.Nodes() {
		if n.State == registry.NodeUp && n.Roles.Has(registry.RoleNFS) && pools[n.Pool] {
			nodes = append(nodes, monitor.Node{ID: n.ID, Addr: n.PeerAddr})
		}
	}
	return nodes
}
