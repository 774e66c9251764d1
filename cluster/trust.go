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
}

// A TrustedNode binds a node's name and data directory to its public key.
type TrustedNode struct {
	ID          NodeID `json:"id"`
	Incarnation string `json:"incarnation"`
	Key         []byte `json:"key"`
	WrappedCA   []byte `json:"wrapped_ca"` // the CA's private key, encrypted for this node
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
