package cluster

import "fmt"

// A TLSMode says how a node uses TLS with its peers. Nodes in adjacent modes can
// communicate, so a running cluster passes through the modes in order.
type TLSMode uint8

// The TLS modes. Their values are stored.
const (
	TLSOff       TLSMode = iota // an open cluster
	TLSAccepted                 // accept TLS and plaintext, dial plaintext
	TLSPreferred                // accept TLS and plaintext, dial TLS
	TLSRequired                 // a secure cluster
)

func (m TLSMode) String() string {
	if m > TLSRequired {
		return fmt.Sprintf("mode %d", uint8(m))
	}
	return [...]string{"off", "accepted", "preferred", "required"}[m]
}

// A Rotation is a stage in the replacement of the CA and of all node keys. Nodes in adjacent
// stages can communicate, so the cluster advances only when every node has stored the current one.
type Rotation uint8

// The stages of a rotation. Their values are stored.
const (
	NotRotating       Rotation = iota
	RotationAnnounced          // nodes present their old keys, and also accept the new ones
	RotationSwitched           // nodes present their new keys, and also accept the old ones
)

// Trust lists the keys that the nodes of a cluster accept from each other. It holds no
// unencrypted private key. The zero value describes an open cluster.
type Trust struct {
	Version uint64  `json:"version"` // rises with every change
	Mode    TLSMode `json:"mode"`
	// CreatedSecure is set if the cluster has never been open.
	CreatedSecure bool   `json:"created_secure,omitempty"`
	CA            []byte `json:"ca"` // certificate, DER
	// TokenSalt is an input to every join token. Replacing it revokes them all.
	TokenSalt string        `json:"token_salt"`
	Nodes     []TrustedNode `json:"nodes"`
	// During a rotation, OtherCA and each node's OtherKey are accepted too.
	Rotation Rotation `json:"rotation,omitempty"`
	OtherCA  []byte   `json:"other_ca,omitempty"`
}

// A TrustedNode binds a node's name and data directory to its public key.
type TrustedNode struct {
	ID          NodeID `json:"id"`
	Incarnation string `json:"incarnation"`
	Key         []byte `json:"key"`
	WrappedCA   []byte `json:"wrapped_ca"` // the CA's private key, encrypted for this node
	// OtherKey is the node's next key while a rotation is announced, and then its previous one.
	// A node that joined during the rotation has none.
	OtherKey       []byte `json:"other_key,omitempty"`
	OtherWrappedCA []byte `json:"other_wrapped_ca,omitempty"` // the next CA's key, encrypted for OtherKey
}

// Node returns the entry of a node.
func (t Trust) Node(id NodeID) (TrustedNode, bool) {
	for _, n := range t.Nodes {
		if n.ID == id {
			return n, true
		}
	}
	return TrustedNode{}, false
}
