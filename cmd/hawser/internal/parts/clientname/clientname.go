// Package clientname names NFS clients in messages for administrators.
package clientname

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/nfsd/nlmhost"
	"github.com/hawserfs/hawser/nfsd/state"
)

// Of returns a client's id, as `hawser locks break` takes it. It adds the name and address of an
// NFSv4 client if the node has its record.
func Of(node *member.Node, client uint64) string {
	r, err := node.Registry()
	if err != nil {
		return idOf(client)
	}
	return In(r, client)
}

// In is Of for a registry.
func In(r registry.View, client uint64) string {
	record, ok := r.Client(client)
	if !ok {
		return idOf(client)
	}
	name, address := state.Describe(record)
	return describe(client, name, address)
}

// OfHost is Of for an NFSv3 client.
func OfHost(client uint64, h nlmhost.Host) string { return describe(client, h.Name, h.Addr.String()) }

// OfHolder is In for a client of any version that has state in a volume.
func OfHolder(r registry.View, v *member.Volume, client uint64) string {
	if cluster.IsNLMClient(client) {
		if o, ok := nlmhost.Decode(v.View().Holders(client, client)[client]); ok {
			return OfHost(client, o.Host)
		}
	}
	return In(r, client)
}

func idOf(client uint64) string { return fmt.Sprintf("client %016x", client) }

func describe(client uint64, name, address string) string {
	return fmt.Sprintf("%s (%.100q at %s)", idOf(client), name, address)
}
