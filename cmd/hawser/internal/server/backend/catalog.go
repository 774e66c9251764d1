package backend

import (
	"net/netip"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/pathfind"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/nfsd/state"
)

// NewCatalog returns a catalog that reads m's local replicas. It is empty until m has joined.
func NewCatalog(m *member.Node) monitor.Catalog { return catalog{m, pathfind.NewFinder()} }

type catalog struct {
	member *member.Node
	finder *pathfind.Finder
}

func (c catalog) Peers() (peers []monitor.Node) {
	r, err := c.member.Registry()
	if err != nil {
		return nil
	}
	for _, n := range r.Nodes() {
		if n.ID != c.member.Self() && n.State != registry.NodeRemoved {
			peers = append(peers, monitor.Node{ID: n.ID, Addr: n.PeerAddr})
		}
	}
	return peers
}

func (c catalog) VolumeName(id cluster.VolumeID) string {
	r, err := c.member.Registry()
	if err != nil {
		return ""
	}
	v, _ := r.Volume(id)
	return v.Name
}

func (c catalog) ClientRecords() map[netip.Addr][]monitor.ClientRecord {
	r, err := c.member.Registry()
	if err != nil {
		return nil
	}
	all := map[netip.Addr][]monitor.ClientRecord{}
	for _, id := range r.Identities() {
		for _, record := range r.Clients(id.ID) {
			name, host := state.Describe(record)
			if addr, err := netip.ParseAddr(host); err == nil {
				all[addr] = append(all[addr], monitor.ClientRecord{Name: bytename.Escape(name), Node: id.Node})
			}
		}
	}
	return all
}

func (c catalog) Paths(parents map[optrace.File]cluster.Ino) map[optrace.File]string {
	byVolume := map[cluster.VolumeID]map[cluster.Ino]cluster.Ino{}
	for f, dir := range parents {
		if byVolume[f.Volume] == nil {
			byVolume[f.Volume] = map[cluster.Ino]cluster.Ino{}
		}
		byVolume[f.Volume][f.Ino] = dir
	}
	paths := map[optrace.File]string{}
	for id, hints := range byVolume {
		if v, err := c.member.Volume(id); err == nil {
			for ino, path := range c.finder.Paths(v.View(), "/"+v.Name(), hints) {
				paths[optrace.File{Volume: id, Ino: ino}] = bytename.Escape(path)
			}
		}
	}
	return paths
}
