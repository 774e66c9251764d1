package member

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member/internal/votes"
)

// Pool returns the pool that the cluster has recorded for this node; "" for the default pool.
func (n *Node) Pool() string { return n.metadata.pool() }

// nodesIn returns the nodes of a pool.
func nodesIn(nodes []registry.Node, pool string) []registry.Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n registry.Node) bool { return n.Pool != pool })
}

// votingIn returns all nodes, of which only those of a pool keep the meta role.
func votingIn(nodes []registry.Node, pool string) []registry.Node {
	nodes = slices.Clone(nodes)
	for i := range nodes {
		if nodes[i].Pool != pool {
			nodes[i].Roles &^= registry.RoleMeta
		}
	}
	return nodes
}

// poolOf returns the pool of one of nodes.
func poolOf(nodes []registry.Node, id cluster.NodeID) string {
	if i := slices.IndexFunc(nodes, func(n registry.Node) bool { return n.ID == id }); i >= 0 {
		return nodes[i].Pool
	}
	return ""
}

// volumesOf returns the volumes that a pool serves and that have a group.
func volumesOf(r registry.View, pool string) []registry.Volume {
	return slices.DeleteFunc(r.Kept(), func(v registry.Volume) bool { return v.Pool != pool || v.Orphaned() })
}

// otherFrontEnds returns the members with the nfs role that share a node's pool.
func otherFrontEnds(r registry.View, self cluster.NodeID) []registry.Node {
	pool := r.NodePool(self)
	return slices.DeleteFunc(currentNodes(r), func(n registry.Node) bool {
		return n.ID == self || n.Pool != pool || !n.Roles.Has(registry.RoleNFS)
	})
}

// FitFrontEnds returns the other front-ends of this node's pool that are up, reachable and not slow.
func (n *Node) FitFrontEnds() []registry.Node {
	r, err := n.Registry()
	if err != nil {
		return nil
	}
	speeds := n.health.view().Speeds
	return slices.DeleteFunc(otherFrontEnds(r, n.cfg.Self), func(node registry.Node) bool {
		return node.State != registry.NodeUp || n.LinkBroken(node.ID) || speeds.slowNode(node.ID)
	})
}

// changesPool reports whether a node is to leave its pool now for the configured one.
func changesPool(r registry.View, node registry.Node, configured string) bool {
	return node.Pool != configured && node.State != registry.NodeRemoved && neededByPool(r, node) == ""
}

// neededByPool returns the reason why a node cannot leave its pool, or "" if it can.
func neededByPool(r registry.View, node registry.Node) string {
	p, _ := r.Pool(node.Pool)
	rest := registry.Pool{Nodes: slices.DeleteFunc(p.Nodes, func(n registry.Node) bool { return n.ID == node.ID })}
	lastOf := func(role registry.Roles, least int) bool { return node.Roles.Has(role) && rest.Count(role) < least }
	hasVolumes := slices.ContainsFunc(r.Kept(), func(v registry.Volume) bool { return v.Involves(node.Pool) })
	switch {
	case hasVolumes && (len(rest.Nodes) < minHolders || lastOf(registry.RoleMeta, minHolders)):
		return fmt.Sprintf("its volumes need %d other nodes with the meta role", minHolders)
	case (hasVolumes || len(p.Addresses) > 0) && lastOf(registry.RoleNFS, 1):
		return "its volumes and addresses need another node with the nfs role"
	}
	return ""
}

// A Location says where clients find a volume.
type Location struct {
	Pool string
	// Floating lists the pool's floating addresses, those that are served first.
	Floating []netip.Addr
}

// Locate returns the location of a volume, from the local replica of group 0.
func (n *Node) Locate(id cluster.VolumeID) (l Location, ok bool) {
	r, err := n.groups.Registry()
	if err != nil {
		return l, false
	}
	info, ok := r.Volume(id)
	if !ok {
		return l, false
	}
	l = Location{Pool: info.Pool}
	var idle []netip.Addr
	for _, i := range r.Identities() {
		switch {
		case !i.Floating() || i.Retired || i.Pool != l.Pool:
		case i.Serving:
			l.Floating = append(l.Floating, i.Addr.Addr())
		default:
			idle = append(idle, i.Addr.Addr())
		}
	}
	l.Floating = append(l.Floating, idle...)
	return l, true
}

var hostName = regexp.MustCompile(`^([A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?\.)*[A-Za-z]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?$`)

// maxHostName is the number of bytes in a DNS name (RFC 1035 §2.3.4).
const maxHostName = 253

// CheckDNSName returns EINVAL unless name, which has no final dot, is a valid host name.
func CheckDNSName(name string) error {
	if len(name) > maxHostName || !hostName.MatchString(name) {
		return cluster.EINVAL.Errorf("%q is not a valid DNS name: use one such as nfs-a.example.com", name)
	}
	return nil
}

// SetPoolDNSName sets the name under which clients are referred to a pool. An empty name removes
// it. It returns EINVAL for an invalid name, and ENOENT for an unknown pool.
func (n *Node) SetPoolDNSName(ctx context.Context, pool, name string) error {
	if name = strings.TrimSuffix(name, "."); name != "" {
		if err := CheckDNSName(name); err != nil {
			return err
		}
	}
	r, err := n.groups.RegistryAt(ctx)
	if err != nil {
		return err
	}
	if _, ok := r.Pool(pool); !ok && name != "" {
		return cluster.ENOENT.Errorf("there is no pool %s: `hawser pool list` lists them", registry.PoolTitle(pool))
	}
	if _, err := n.groups.propose0(ctx, &registry.SetPoolDNSName{Pool: pool, DNSName: name}); err != nil {
		return err
	}
	n.lifecycle.waitPropagated(ctx)
	return nil
}

// A loadRequest asks for the number of files in a pool's volumes.
type loadRequest struct {
	Pool string `json:"pool"`
}

// volumeLoad is how many files a volume counts for by itself, so that new volumes spread over the
// pools while they are still empty.
const volumeLoad = 1_000_000

// LeastLoadedPool returns the pool for a new volume. Of the pools that answer and have both the
// meta and the nfs role, it prefers those that tolerate the loss of a node, and then the one with
// the fewest files and volumes.
func (n *Node) LeastLoadedPool(ctx context.Context) (string, error) {
	r, err := n.groups.Registry()
	if err != nil || !r.Pooled() {
		return "", err
	}
	pools := slices.DeleteFunc(r.Pools(), func(p registry.Pool) bool { return p.Count(registry.RoleMeta) == 0 })
	if slices.ContainsFunc(pools, func(p registry.Pool) bool { return p.Count(registry.RoleNFS) > 0 }) {
		pools = slices.DeleteFunc(pools, func(p registry.Pool) bool { return p.Count(registry.RoleNFS) == 0 })
	}
	type loaded struct {
		name   string
		voters int // up to three
		load   uint64
	}
	var mu sync.Mutex
	var answers []loaded
	var wg sync.WaitGroup
	for _, p := range pools {
		wg.Go(func() {
			if files, err := n.poolFiles(ctx, p.Name); err == nil {
				mu.Lock()
				defer mu.Unlock()
				answers = append(answers, loaded{p.Name, min(votes.Size(p.Count(registry.RoleMeta)), 3), files + volumeLoad*uint64(len(p.Volumes))})
			}
		})
	}
	wg.Wait()
	if len(answers) == 0 {
		return "", cluster.EAGAIN.Errorf("no pool with the meta role answers: see `hawser health`")
	}
	return slices.MinFunc(answers, func(a, b loaded) int {
		return cmp.Or(cmp.Compare(b.voters, a.voters), cmp.Compare(a.load, b.load), cmp.Compare(a.name, b.name))
	}).name, nil
}

// poolFiles returns the number of files in a pool's volumes.
func (n *Node) poolFiles(ctx context.Context, pool string) (files uint64, err error) {
	q := loadRequest{Pool: pool}
	if n.metadata.Holds(pool) {
		return n.serveLoad(q)
	}
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	err = n.metadata.TryPool(ctx, pool, func(addr string) error {
		a, err := n.ask(ctx, addr, request{Load: &q})
		files = a.Files
		return err
	})
	return files, err
}

func (n *Node) serveLoad(q loadRequest) (files uint64, _ error) {
	if !n.metadata.Holds(q.Pool) {
		return 0, n.metadata.notHeld(q.Pool)
	}
	for _, v := range n.Volumes() {
		files += v.View().Usage().Inodes
	}
	return files, nil
}
