// Package client is an NFSv4 client for tests, benchmarks and package billyfs. It speaks NFSv4.1
// and 4.2, and optionally NFSv4.0.
//
// A Client pipelines compounds over the slots of one session and over several connections. After
// a lost connection, it resends the requests in flight with the same slots and sequence ids (RFC
// 8881 §2.10.6). It creates a new session when the server requires one, and reclaims its opens
// and locks after a server restart.
//
// The API has three levels. Methods such as Open and Rename each perform one task. Do sends a
// Compound that the caller has built, within the session. Raw sends exactly the operations that
// it is given.
package client
