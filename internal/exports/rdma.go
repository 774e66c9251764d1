package exports

// RDMAAccess says whether a rule admits clients over RDMA.
//
// An RDMA client's port is chosen by its connection manager and proves nothing, so such a client cannot
// satisfy the option secure. The option rdma admits it anyway. Unlike insecure, that opens nothing over TCP.
type RDMAAccess uint8

// The values of RDMAAccess.
const (
	RDMAUnstated RDMAAccess = iota // admitted with Kerberos, or with the option insecure
	RDMAAdmitted                   // the option rdma
	RDMARefused                    // the option no_rdma
)

// AdmitsRDMA reports whether the options rdma, no_rdma and secure admit an RDMA client with the flavor f.
func (o *Options) AdmitsRDMA(f Flavor) bool {
	if o.RDMA == RDMAUnstated {
		return !o.Secure || f != Sys && f != None
	}
	return o.RDMA == RDMAAdmitted
}
