// Package watchdog is a small process beside the server that outlives it.
//
// When a server is killed or crashes, its kernel goes on: it ends the clients'
// connections and refuses new ones, upon which Linux waits 3 s before it asks
// again, and rpc.gssd tells users that they have no permission. A client that
// hears nothing is better off: whoever takes the address over wakes it at once
// (cluster/address).
//
// So the sentinel has a duplicate of each connection to a floating address, and
// the server's last orders. When the kernel closes the server's end of the socket
// between them, which it does when nothing of the server runs any more, the
// sentinel takes the addresses off, closes the connections, of which no client
// hears without the address, and tells the other nodes, which need not wait for
// health.takeover_after then.
//
// Where the sentinel dies with its server, or before it, all is as without one.
package watchdog
