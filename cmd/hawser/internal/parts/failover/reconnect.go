package failover

import "time"

// A client that awaits a reply sends nothing on that connection. If the server's end is gone and no packet wakes it, Linux
// notices only by a TCP keepalive, which follows after a lease or after keepaliveIdle, depending on its version and the connection.
// Its other connections do not help: their reconnection makes it drain the session, which holds back its renewals and reclaims.
// An early renewal therefore does not show that the client has recovered.
//
// No start of a front-end is exempt. A static address loses its connections silently in a power failure, and a handoff can follow
// a crash at once. An outage has a similar effect if the address was unreachable, because TCP then retransmits ever more rarely.
const (
	keepaliveIdle  = time.Minute      // the default of the mount option timeo
	reconnectDelay = 30 * time.Second // covers the coarse timer of the keepalive, and the pause before the next connection
)

// timeToReconnect returns how long an NFSv4 client that is up and within reach can take to find that its server is back.
func timeToReconnect(lease time.Duration) time.Duration {
	return max(lease, keepaliveIdle) + reconnectDelay
}
