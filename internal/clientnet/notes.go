package clientnet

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
