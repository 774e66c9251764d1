package exports

import (
	"fmt"
)

// RDMAAccess says whether a rule admits clients over RDMA.
//
// An RDMA client's port is chosen by its connection manager and proves nothing. As in Linux's
// server, the option secure therefore does not apply to it. Refusing it instead would make
// administrators add insecure, which also admits unprivileged programs over TCP.
type RDMAAccess uint8

// The values of RDMAAccess.
const (
	RDMAUnstated RDMAAccess = iota // admitted, with a notice if the rule has the option secure
	RDMAAdmitted                   // the option rdma
	RDMARefused                    // the option no_rdma
)

// RDMANotice warns if a rule of e relies on the option secure and does not say whether it admits
// RDMA clients. Otherwise it returns "".
func RDMANotice(e Export) string {
	for _, r := range e.Rules {
		o := &r.Options
		_, sys := o.For(Sys)
		_, none := o.For(None)
		if o.RDMA == RDMAUnstated && o.Secure && o.Transports.Allows(Plain) && (sys || none) {
			return fmt.Sprintf("%s is not fully enforced over RDMA, where `secure` does not keep out unprivileged programs; "+
				"add the option no_rdma to refuse RDMA clients, or rdma to accept this", r)
		}
	}
	return ""
}
