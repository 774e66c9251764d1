package node

import "github.com/hawserfs/hawser/internal/nfsd/hook"

func (n *Node) newHook() *hook.Runner {
	a := n.conf.Addresses
	if !n.role("nfs") {
		a.Hook = ""
	}
	return hook.New(hook.Config{Program: a.Hook, Timeout: a.HookTimeout, Interval: a.HookInterval, Node: n.member.Self(), Logger: n.log})
}
