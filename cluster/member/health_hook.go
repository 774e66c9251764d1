package member

import (
	"net/netip"

	"github.com/hawserfs/hawser/cluster"
)

// A HookFault says how the takeover hook of a floating address is failing. Empty means it is not.
type HookFault string

// The faults.
const (
	HookUnrouted HookFault = "unrouted" // no run has succeeded since the takeover
	HookFailing  HookFault = "failing"  // an earlier run has routed the address
)

// HookFaults holds the faults of one node's addresses.
type HookFaults map[netip.Prefix]HookFault

// hookFaults returns a node's faults. Those of another node come through the leader.
func (hc *health) hookFaults(node cluster.NodeID) HookFaults {
	if node == hc.cfg.Self {
		return hc.cfg.HookFaults()
	}
	return hc.view().Hooks[node]
}
