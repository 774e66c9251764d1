// Package watchdog runs a small process that outlives the server and speeds up failover after a
// crash. The command line calls it the sentinel.
//
// When a server is killed or crashes, its kernel closes the clients' connections and refuses new
// ones. Linux then waits 3 s before it reconnects, and rpc.gssd reports permission errors to
// users. A client that receives nothing recovers sooner, because the address's next node wakes
// it at once (cluster/address).
//
// The watchdog therefore holds a duplicate of each connection to a floating address, and the
// server's latest Orders. The kernel closes the server's end of the socket between them only
// once the server has fully exited. The watchdog then removes the addresses and closes the
// connections, which no client can notice without the address. Finally it sends the process-exit
// notice, so that the other nodes need not wait for health.takeover_after. The notice lists the
// connections, so that the next node can also wake the clients that have only just connected.
//
// If the watchdog dies before or with the server, failover works as it does without one.
package watchdog
