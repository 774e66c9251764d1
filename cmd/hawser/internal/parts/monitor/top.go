package monitor

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/activity"
	"github.com/hawserfs/hawser/internal/optrace"
)

// MaxTopLimit is the largest TopQuery.Limit.
const MaxTopLimit = 500

// A TopQuery selects the first Limit volumes, clients, users and files in an order.
type TopQuery struct {
	Sort  Order `json:"sort"`
	Limit int   `json:"limit"`
}

// Top is the cluster's activity in the last window.
type Top struct {
	Time    time.Time     `json:"time"`
	Window  time.Duration `json:"window_ns"`
	Total   Rates         `json:"total"`
	Nodes   []TopNode     `json:"nodes"`
	Volumes []TopVolume   `json:"volumes"`
	Clients []TopClient   `json:"clients"`
	Users   []TopUser     `json:"users"`
	Files   []TopFile     `json:"files"`
	Queues  []TopQueue    `json:"queues"`
	Missing []Missing     `json:"missing"`
	// Untracked counts the requests of clients and users that did not fit into their node's table.
	Untracked uint64 `json:"untracked_ops"`
}

// A TopNode is a node's row.
type TopNode struct {
	Node cluster.NodeID `json:"node"`
	Rates
}

// A TopVolume is a volume's row.
type TopVolume struct {
	Volume string `json:"volume"`
	Rates
}

// A TopClient is the row of a client address.
type TopClient struct {
	Address netip.Addr `json:"address"`
	Names   []string   `json:"names"` // chosen by its NFSv4 clients
	Rates
}

// A TopUser is the row of a user id, as clients send it or as Kerberos maps it.
type TopUser struct {
	UID    uint32     `json:"uid"`
	Client netip.Addr `json:"client"` // that sent one node the most of the user's requests
	Rates
}

// A TopFile is the row of a file or directory.
type TopFile struct {
	Volume string      `json:"volume"`
	Inode  cluster.Ino `json:"inode"`
	Path   string      `json:"path,omitempty"` // for display; empty if it was not found
	Throughput
}

// Top returns the cluster's current activity.
//
// A client, user or file can be busy on several nodes without leading on each. So the first round
// collects candidates, and the second asks every node about the best of them.
func (m *Monitor) Top(ctx context.Context, q TopQuery) (Top, error) {
	if err := q.Sort.check(); err != nil {
		return Top{}, err
	}
	if err := checkLimit(q.Limit, MaxTopLimit); err != nil {
		return Top{}, err
	}
	req := topRequest{TopQuery: TopQuery{q.Sort, 2 * q.Limit}}
	answers, missing := topMethod.gather(ctx, m, m.nodes(), req)
	candidates := combine(answers)
	req.Clients, req.Files = candidates.clients.first(req.TopQuery), candidates.files.first(req.TopQuery)
	req.Users = candidates.users.first(req.TopQuery)
	var responsive []Node
	for _, a := range answers {
		responsive = append(responsive, a.node)
	}
	answers, late := topMethod.gather(ctx, m, responsive, req)
	sum := combine(answers)
	top := m.describe(sum, q)
	m.addOtherPaths(ctx, top.Files, sum.files.first(q), sum.parents, answers)
	top.Missing = append(missing, late...)
	return top, nil
}

func checkLimit(limit, most int) error {
	if limit < 1 || limit > most {
		return cluster.EINVAL.Errorf("the limit is %d: it must be 1 to %d", limit, most)
	}
	return nil
}

// combined is the sum of the nodes' replies.
type combined struct {
	total     tally
	untracked uint64
	nodes     []TopNode
	queues    []TopQueue
	volumes   tallies[cluster.VolumeID]
	clients   tallies[netip.Addr]
	users     tallies[uint32]
	busiest   map[uint32]activity.User // on one node
	files     tallies[optrace.File]
	parents   map[optrace.File]cluster.Ino
}

func combine(answers []answer[topReply]) *combined {
	c := &combined{
		nodes: []TopNode{}, parents: map[optrace.File]cluster.Ino{},
		volumes: tallies[cluster.VolumeID]{}, clients: tallies[netip.Addr]{}, files: tallies[optrace.File]{},
		users: tallies[uint32]{}, busiest: map[uint32]activity.User{},
	}
	for _, a := range answers {
		r := &a.reply
		c.total.add(&r.Total, r.Window)
		c.untracked += r.Untracked
		c.nodes = append(c.nodes, TopNode{a.node.ID, ratesOf(&r.Total, r.Window)})
		c.queues = append(c.queues, r.Queues...)
		for id, s := range r.Volumes {
			c.volumes.add(id, &s, r.Window)
		}
		for addr, s := range r.Clients {
			c.clients.add(addr, &s, r.Window)
		}
		for uid, u := range r.Users {
			c.users.add(uid, &u.Stats, r.Window)
			if u.ClientLoad > c.busiest[uid].ClientLoad {
				c.busiest[uid] = u
			}
		}
		for _, f := range r.Files {
			c.files.add(f.File, &activity.Stats{Counts: f.Counts}, r.Window)
			if f.Parent != 0 {
				c.parents[f.File] = f.Parent
			}
		}
	}
	return c
}

// describe selects the rows and adds their names.
func (m *Monitor) describe(c *combined, q TopQuery) Top {
	catalog := m.cfg.Catalog
	top := Top{
		Time: time.Now().UTC(), Window: activity.Window, Total: c.total.rates(), Untracked: c.untracked,
		Nodes: c.nodes, Volumes: []TopVolume{}, Clients: []TopClient{}, Users: []TopUser{}, Files: []TopFile{},
		Queues: slowestQueues(c.queues, q.Limit),
	}
	for _, id := range c.volumes.first(q) {
		top.Volumes = append(top.Volumes, TopVolume{m.volumeLabel(id), c.volumes[id].rates()})
	}
	records := catalog.ClientRecords()
	for _, addr := range c.clients.first(q) {
		top.Clients = append(top.Clients, TopClient{addr, clientNames(records[addr]), c.clients[addr].rates()})
	}
	for _, uid := range c.users.first(q) {
		top.Users = append(top.Users, TopUser{uid, c.busiest[uid].Client, c.users[uid].rates()})
	}
	files, parents := c.files.first(q), map[optrace.File]cluster.Ino{}
	for _, f := range files {
		parents[f] = c.parents[f]
	}
	paths := catalog.Paths(parents)
	for _, f := range files {
		top.Files = append(top.Files, TopFile{m.volumeLabel(f.Volume), f.Ino, paths[f], c.files[f].throughput})
	}
	return top
}

func (m *Monitor) volumeLabel(id cluster.VolumeID) string {
	return cmp.Or(m.cfg.Catalog.VolumeName(id), fmt.Sprintf("#%d", id))
}
