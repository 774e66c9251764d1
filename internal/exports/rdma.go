package exports

import (
	"fmt"
	"slices"
	"strings"
)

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

// needsRDMAOption reports whether the options admit more RDMA clients under Table.TrustsRDMA than without it.
func (o *Options) needsRDMAOption() bool {
	_, sys := o.For(Sys)
	_, none := o.For(None)
	return o.RDMA == RDMAUnstated && o.Secure && (o.InsecureLocks || o.Transports.Allows(Plain) && (sys || none))
}

// WriteOutRDMA returns t's exports with the option rdma in each rule that relies on TrustsRDMA, and describes the changes.
func (t *Table) WriteOutRDMA() (list []Export, notices []string, err error) {
	for _, e := range t.Exports {
		e.Rules = slices.Clone(e.Rules)
		for i, r := range e.Rules {
			if !r.Options.needsRDMAOption() {
				continue
			}
			r.written = strings.TrimPrefix(r.written+",rdma", ",")
			if e.Rules[i], err = ParseRule(r.String()); err != nil {
				return nil, nil, fmt.Errorf("%s: %w", QuotePath(e.Path), err)
			}
			notices = append(notices, fmt.Sprintf("%s %s has gained the option rdma, which keeps its RDMA clients admitted", QuotePath(e.Path), r))
		}
		list = append(list, e)
	}
	return list, notices, nil
}
