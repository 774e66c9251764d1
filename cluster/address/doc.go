// Package address adds floating addresses to this machine's network interfaces and removes them,
// on Linux. A floating address is a server address that moves between nodes.
//
// Two nodes that have the same address disturb each other's clients, and a node that is killed,
// frozen or partitioned cannot remove its own addresses. A Holder therefore adds an address with
// a short lifetime, and renews it only while Config.Valid confirms that this node still owns it.
// Otherwise the kernel removes the address. Renewal never restores an expired address. Only Add
// does, after its caller has confirmed the ownership again.
//
// Data safety does not depend on this. A node whose address lingers sends no replies on it,
// because its front-end is fenced.
//
// A new holder announces the address with gratuitous ARP or unsolicited neighbour
// advertisements. It then tickles each client of the old holder: it sends TCP segments
// that are outside the client's window. The client responds with the sequence number that it
// expects, and this machine's kernel, which has no such connection, responds with a reset. The
// client then reconnects at once instead of waiting for its retransmission timer. An old holder that is
// cut off from the other nodes tickles its clients too, because the new one may not know them.
//
// A tickle cannot reach a client on the old holder's own machine if its source address was the
// floating one. An IPv4 address is therefore added so that Linux does not choose it as a source,
// and any such connection is aborted when the address is removed.
package address
