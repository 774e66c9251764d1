// Package oncrpc implements ONC RPC version 2 (RFC 5531) over stream connections, datagrams
// and RDMA (RFC 8166), with optional TLS (RFC 9289) and RPCSEC_GSS (RFC 2203).
//
// A Server serves Programs on the connections that it accepts or is given with Attach. A Conn
// carries calls in both directions: a server uses Conn.Call for its back channel, and a
// client uses it for all requests.
//
// An incoming call passes through these stages:
//
//  1. The connection's read loop charges it to its client's share of a common memory budget
//     (share.go), and reads it into a pooled buffer (conn.go). While the processors have a backlog,
//     the connections take turns at this (package runqueue).
//  2. A worker goroutine authenticates it and runs the program's Handler (serve.go). The calls
//     of one connection run concurrently.
//  3. The reply joins the connection's queue (write.go). Replies leave in any order, queued
//     ones share a write, and referenced payload reaches the socket without being copied.
//
// Over RDMA, only the first and last stage differ. The read loop receives a message of at most
// 4 KiB (rdma.go). The worker fetches the call's Read chunks into registered memory, where the
// handler uses them. It then copies the reply to registered memory and writes it to the call's
// Write and Reply chunks (rdma_chunks.go). Each worker waits only for its own transfers.
//
// Memory is bounded. An idle stream holds no buffer, and a peer that does not read its
// replies, or sends a record too slowly, is disconnected. A handler reserves a large reply before
// it makes it (replyqueue.go).
//
// # Invariants
//
// A call on a connection is either answered or the connection is closed, because a Linux
// client never retransmits on an open one (exchange.serve). The only exception is a call whose
// RPCSEC_GSS sequence number is a replay or is below the window (RFC 2203 §5.3.3.1).
//
// An RDMA connection has a receive buffer posted for every credit that it has granted, and for
// the reply to each call of its own. Registered memory is shared between clients, so a handler or
// a peer sees only bytes that were written for the same call (rdmaConn.pull, rdmaCall.split).
//
// # Limits of RDMA
//
// The server implements RPC-over-RDMA version 1 (RFC 8166), without remote invalidation. The server registers
// its memory for local access only, so clients can neither read nor write that memory. After a crash of the
// server, a node keeps its addresses for another 250 ms, so that its kernel can disconnect the RDMA clients.
package oncrpc
