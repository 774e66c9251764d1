package peer

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// Config holds an endpoint's identity and limits.
type Config struct {
	Self      cluster.NodeID
	ClusterID string // sent in the hello; "" (not yet a member) accepts and is accepted by any
	Listen    string // host:port; port 0 takes a free one
	Logger    *slog.Logger
	Security  Security // mutual TLS among members; nil: an open cluster
	Network   Network  // nil: TCP
	// Unjoined refuses every call until Endpoint.SetJoined. The endpoint still gives its name in a hello.
	Unjoined bool

	MaxCalls       int           // calls in flight on a connection; default 256, at most 65536
	MaxBytes       int64         // bytes of request bodies in flight on a connection, but 3/4 of that on a bulk one; default 32 MiB
	BulkConns      int           // most connections per address for ServiceBlob; default 4 to 16, by the cores
	MaxConnections int           // accepted connections; default 4096
	DialTimeout    time.Duration // connect and hello; default 3 s
	PingInterval   time.Duration // a connection that receives nothing for three intervals is closed; default 1 s
}

// Limits of a frame, in bytes.
const (
	MaxHead = 64 << 10
	MaxBody = cluster.MaxBlob + 64<<10
)

// Limits of the lengths of names in a hello, in bytes.
const (
	maxClusterID = 64
	maxNodeID    = 128
)

// withDefaults validates the configuration and fills in its zero fields.
func (c Config) withDefaults() (Config, error) {
	if c.Self == "" {
		return c, errors.New("peer: the node has no name: set Config.Self")
	}
	if len(c.Self) > maxNodeID {
		return c, fmt.Errorf("peer: the node's name %q is longer than %d bytes", c.Self, maxNodeID)
	}
	if len(c.ClusterID) > maxClusterID {
		return c, fmt.Errorf("peer: the cluster id is longer than %d bytes", maxClusterID)
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Network == nil {
		c.Network = newTCPNetwork()
	}
	if c.MaxCalls <= 0 {
		c.MaxCalls = 256
	}
	c.MaxCalls = min(c.MaxCalls, 1<<slotBits)
	if c.MaxBytes <= 0 {
		c.MaxBytes = 32 << 20
	}
	c.MaxBytes = max(c.MaxBytes, MaxBody)
	if c.BulkConns <= 0 {
		c.BulkConns = defaultBulkConns()
	}
	if c.MaxConnections <= 0 {
		c.MaxConnections = 4096
	}
	if c.DialTimeout <= 0 {
		c.DialTimeout = 3 * time.Second
	}
	if c.PingInterval <= 0 {
		c.PingInterval = time.Second
	}
	return c, nil
}
