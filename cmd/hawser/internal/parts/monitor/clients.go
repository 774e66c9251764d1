package monitor

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/activity"
	"github.com/hawserfs/hawser/internal/optrace"
)

// maxNames limits the names shown for one address, which can be a NAT gateway.
const maxNames = 8

// Clients lists the addresses that hold an NFSv4 lease or sent a request in the last hour.
type Clients struct {
	Clients []Client  `json:"clients"` // sorted by address
	Missing []Missing `json:"missing"`
}

// A Client is a client address. Its counts start when a node first sees it.
type Client struct {
	Address   netip.Addr       `json:"address"`
	Names     []string         `json:"names"` // chosen by its NFSv4 clients
	Protocols []string         `json:"protocols"`
	Nodes     []cluster.NodeID `json:"nodes"`
	activity.Counts
	// Idle is the time since its last request; nil if no node that answered has seen one.
	Idle *time.Duration `json:"idle_ns"`
}

type clientTotals struct {
	Address   netip.Addr        `json:"address"`
	Protocols optrace.Protocols `json:"protocols"`
	Idle      time.Duration     `json:"idle"`
	activity.Counts
}

func (m *Monitor) localClients(struct{}) (list []clientTotals, _ error) {
	if !m.cfg.Activity {
		return nil, errActivityOff
	}
	m.Recorder.EachClient(func(addr netip.Addr, a *activity.Account) {
		list = append(list, clientTotals{addr, a.Protocols, a.Idle(), a.Total})
	})
	return list, nil
}

// Clients returns the cluster's clients.
func (m *Monitor) Clients(ctx context.Context) Clients {
	answers, missing := clientsMethod.gather(ctx, m, m.nodes(), struct{}{})
	clients, protocols := map[netip.Addr]Client{}, map[netip.Addr]optrace.Protocols{}
	records := m.cfg.Catalog.ClientRecords()
	for addr, list := range records {
		c := Client{Nodes: []cluster.NodeID{}}
		for _, r := range list {
			if r.Node != "" {
				c.Nodes = append(c.Nodes, r.Node)
			}
		}
		clients[addr] = c
	}
	for _, a := range answers {
		for _, t := range a.reply {
			c := clients[t.Address]
			c.Add(t.Counts)
			c.Nodes = append(c.Nodes, a.node.ID)
			if c.Idle == nil || t.Idle < *c.Idle {
				c.Idle = new(t.Idle)
			}
			clients[t.Address] = c
			protocols[t.Address] |= t.Protocols
		}
	}
	all := Clients{Clients: []Client{}, Missing: missing}
	for _, addr := range slices.SortedFunc(maps.Keys(clients), netip.Addr.Compare) {
		c := clients[addr]
		slices.Sort(c.Nodes)
		c.Address, c.Names, c.Protocols, c.Nodes = addr, clientNames(records[addr]), protocols[addr].Names(), slices.Compact(c.Nodes)
		all.Clients = append(all.Clients, c)
	}
	return all
}

func clientNames(records []ClientRecord) []string {
	names := []string{}
	for _, r := range records {
		names = append(names, r.Name)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	return names[:min(len(names), maxNames)]
}
