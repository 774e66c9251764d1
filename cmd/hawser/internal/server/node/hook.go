package node

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/hook"
)

func (n *Node) newHook() *hook.Runner {
	a := n.conf.Addresses
	if !n.role("nfs") {
		a.Hook = ""
	}
	return hook.New(hook.Config{Program: a.Hook, Timeout: a.HookTimeout, Interval: a.HookInterval, Node: cluster.NodeID(n.conf.Node.Name), Logger: n.log})
}

// hookFaults implements member.Config.HookFaults.
func (n *Node) hookFaults() member.HookFaults {
	faults := member.HookFaults{}
	for _, s := range n.hook.States() {
		if s.Failure != "" && s.Routed {
			faults[s.Address] = member.HookFailing
		} else if s.Failure != "" {
			faults[s.Address] = member.HookUnrouted
		}
	}
	return faults
}
