// Package clientname names NFS clients in messages for administrators.
package clientname

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/nfsd/state"
)

// Of returns a client's id, as `hawser locks break` takes it. It adds the name and address of an
// NFSv4 client if the node has its record.
func Of(node *member.Node, client uint64) string {
	text := fmt.Sprintf("client %016x", client)
	r, err := node.Registry()
	if err != nil {
		return text
	}
	if record, ok := recordOf(r, client); ok {
		name, address := state.Describe(record)
		text += fmt.Sprintf(" (%.100q at %s)", name, address)
	}
	return text
}

// recordOf returns the record of a client, which has another id while it answers a roll call.
func recordOf(r registry.View, client uint64) (cluster.ClientRecord, bool) {
	if record, ok := r.Client(client); ok {
		return record, true
	}
	for _, record := range r.Clients(cluster.ClientIdentity(client)) {
		if state.PredecessorOf(record) == client {
			return record, true
		}
	}
	return cluster.ClientRecord{}, false
}
