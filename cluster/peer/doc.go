// Package peer connects the nodes of a cluster. Each node has one Endpoint with one TCP
// listener. It carries framed, pipelined remote calls (Endpoint.Call and Endpoint.Handle), and
// raw streams for Raft (Endpoint.DialStream and Endpoint.Streams).
//
// A connection starts with a TLS handshake if the cluster is secure (security.go). Both sides
// then send a hello (hello.go), which names the connection's use, the cluster and the node.
// Calls to one address share a few connections, and bulk data has its own, so that small calls
// do not wait behind it. Every queue is bounded: a connection limits the calls and request bytes
// in flight, and Call blocks until there is capacity.
//
// No connection waits indefinitely for a node that has stopped responding (clientConn.tick,
// streamwatch.go). The endpoint also reports what its traffic shows about each link (traffic.go),
// and tests a link with full-size messages (probe.go).
//
// A CRC32C protects each frame's header, head and body (frame.go). The bodies of ServiceBlob are
// exempt, because they have an end-to-end checksum for every 4 KiB.
package peer
