// Package blob transfers blobs between nodes.
//
// A Server exposes a node's stores on the peer connection, and refuses new blobs above the
// watermarks (Marks). A Client puts, gets, lists and deletes blobs on any store, and calls the
// stores of its own node directly. A Relay forwards an arriving put to the next member of a
// replica set. A pull makes a store fetch a blob or a shard from other stores, which is how
// repair copies data. Before that, repair obtains a Reservation from the store.
//
// The payload of a put, and of the reply to a get, is the checksum of each 4 KiB block followed
// by the data. The sender of a put computes the checksums once. The store verifies them when it
// writes, and the client verifies them when it receives data.
package blob
