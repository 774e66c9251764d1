package failover

import (
	"net/netip"

	"github.com/hawserfs/hawser/nfsd/nfs4"
	"github.com/hawserfs/hawser/vfs"
)

// dataServers lists the floating addresses that this node's pool is serving. A node's own address is
// never a data server: it would not fail over.
func (f *FrontEnd) dataServers() (list []nfs4.DataServer) {
	r, err := f.cfg.Member.Registry()
	if err != nil {
		return nil
	}
	pool := r.NodePool(f.cfg.Self)
	for _, id := range r.Identities() {
		if id.Floating() && id.Serving && !id.Retired && id.Pool == pool {
			list = append(list, nfs4.DataServer{Addr: id.Addr, Node: id.Node})
		}
	}
	return list
}

// clientsAt returns the client records of a floating address, from the local replica.
func (f *FrontEnd) clientsAt(addr netip.Addr) (records []vfs.ClientRecord) {
	r, err := f.cfg.Member.Registry()
	if err != nil {
		return nil
	}
	for _, id := range r.Identities() {
		if id.Addr.Addr() == addr && !id.Retired {
			for _, c := range r.Clients(id.ID) {
				records = append(records, vfs.ClientRecord(c))
			}
		}
	}
	return records
}
