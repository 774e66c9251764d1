package doctor

import (
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/verbs"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
)

// checkRDMA checks whether a server started from this shell could serve RDMA. A running server
// reports that itself, under its own limits.
func checkRDMA(c conf.Config, provider verbs.Provider) (f findings) {
	if len(c.Listen.RDMA) == 0 || !hasRole(c, "nfs") {
		return nil
	}
	if err := provider.Check(int(c.NFS.RDMAMemory) + oncrpc.RDMAConnMemory); err != nil {
		f.add(Warning, "rdma", "a server started from this shell would serve only TCP: %v", err).fix("see docs/nfs.md#rdma, or remove listen.rdma")
	}
	return f.orOK("rdma", "a device is active, and enough memory can be locked")
}
