package failover

import "github.com/hawserfs/hawser/nfsd/nfs4"

// dataServers lists the floating addresses that are being served. A node's own address is
// never a data server: it would not fail over, and nothing would fence its writes in flight.
func (f *FrontEnd) dataServers() (list []nfs4.DataServer) {
	r, err := f.cfg.Member.Registry()
	if err != nil {
		return nil
	}
	for _, id := range r.Identities() {
		if id.Floating() && id.Serving && !id.Retired {
			list = append(list, nfs4.DataServer{Addr: id.Addr, Node: id.Node})
		}
	}
	return list
}
