// Package clientnet finds out whether clients can reach a node, and which nodes they reach better.
//
// A node checks each network in which its pool has floating addresses once a second, whether or not
// it holds one. A recent request of a client proves the network. Otherwise the node probes a witness,
// which is another node on that network, and the answer is the proof.
//
// Silence alone proves nothing, because nodes may be isolated from each other by design. It counts
// against a node only if a witness is running, has a carrier, and either gets answers from other
// nodes or is on a network on which this node has had answers before, and only if the witness
// cannot probe this node either. If that is true of every node, all report the loss, none is better
// than another, and no address moves.
//
// A firewall may close the probed port to the nodes. If no witness gets answers either, a reply to ARP or
// neighbour discovery therefore proves the network too.
//
// On a network that works, a witness also makes an NFS call to the node's own port and to each of its floating
// addresses, and checks that this node replies. The node asks for these calls itself, and only while it serves, so
// a start, a stop or a takeover is no failure. An address is unusable if all witnesses fail repeatedly, while
// a comparable address answers and no new client arrives. Otherwise the failures show only that the check is off.
// A node whose own port is unusable has lost the network. A floating address that fails alone moves once.
//
// The package affects availability only. Addresses move by the usual handoff or failover, and a verdict only prolongs client leases.
//
// # What the checks cannot see
//
// ARP and neighbor discovery do not cross a router. If firewalls begin to close the NFS port between nodes in
// different subnets, health is therefore critical while no client sends requests. If the switch isolates the
// nodes' ports from each other, they check only the interface and its carrier.
//
// An address with a hook, or outside the nodes' subnet, is checked only once it has answered on its node.
//
// # Failed checks of addresses
//
// The check's NFS call needs no export, and appears in no client statistics. A failed call is repeated from up
// to three nodes. The check cannot run if addresses.probe is false, if a pool of several NFS nodes has no
// floating address, or if no other node can make the calls.
//
// If a node's static address fails (nfs-port-closed), the node hands off its addresses, and gets none until
// the port answers. If one floating address fails (address-unusable), it moves, and for ten minutes its former
// node gets addresses only as a last resort. In both cases, safe-to-stop does not count on that node. An
// address that fails on the next node too stays there. Nothing moves if the calls to every node fail, or those
// to a node that still gets new clients (addresses-unchecked).
package clientnet
