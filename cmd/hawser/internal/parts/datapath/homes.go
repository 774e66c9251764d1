package datapath

import (
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/vfs/home"
)

// A homeList holds the front-ends that can be homes, for addrAge.
type homeList struct {
	at    time.Time
	nodes []cluster.NodeID
	addrs []string // parallel to nodes
}

func (p *Path) homeList() *homeList {
	list := p.homes.Load()
	if list != nil && time.Since(list.at) <= addrAge {
		return list
	}
	list = &homeList{at: time.Now(), nodes: []cluster.NodeID{p.member.Self()}, addrs: []string{""}}
	for _, n := range p.member.FitFrontEnds() {
		list.nodes, list.addrs = append(list.nodes, n.ID), append(list.addrs, n.PeerAddr)
	}
	p.homes.Store(list)
	return list
}

// Homes implements home.Config.Members.
func (p *Path) Homes() []cluster.NodeID { return p.homeList().nodes }

// CallHome implements home.Config.Call.
func (p *Path) CallHome(ctx context.Context, to cluster.NodeID, q home.Request, dst []byte) (home.Answer, error) {
	list := p.homeList()
	i := slices.Index(list.nodes, to)
	if i < 0 {
		return home.Answer{}, peer.ErrUnreachable
	}
	return home.Call(ctx, p.peer, list.addrs[i], q, dst)
}

// OnHardDisks reports whether all of some stores are hard disks.
func (p *Path) OnHardDisks(stores []cluster.StoreID) bool {
	facts := p.Space.summary().stores
	return !slices.ContainsFunc(stores, func(id cluster.StoreID) bool { return !facts[id].hard })
}
