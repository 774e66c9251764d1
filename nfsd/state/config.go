package state

import (
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// Config configures a Manager. All fields are required unless they say otherwise.
type Config struct {
	// Identity is the virtual server of these clients, and Epoch the version of its assignment.
	// Client and session ids contain both, so they are never reused.
	Identity cluster.IdentityID
	Epoch    uint32
	// Recovery grows with each recovery after which clients must reclaim their state. It may be 0.
	Recovery uint64
	// Ended is the latest Recovery whose grace period has ended.
	Ended uint64
	// Key authenticates stateids. It is secret, and equal on all front-ends that may serve the
	// identity.
	Key [32]byte
	// Lease is the time within which a client must renew, in nanoseconds.
	Lease cluster.Time
	// Courtesy is how long, in nanoseconds, a client keeps its state after its lease has ended,
	// provided that nothing conflicts with that state.
	Courtesy cluster.Time
	// Reconnect is how long, in nanoseconds, a lease lasts at least after Load or RestartLeases.
	Reconnect cluster.Time
	// Fore holds the upper limits for a session's fore channel.
	Fore ChannelAttrs
	// MaxClients (at most 65535) and MaxSessions (of one client) bound the tables.
	MaxClients, MaxSessions int
	// MaxHoldings bounds the opens and lock owners of one client.
	MaxHoldings int
	// MaxDelegations bounds the delegations of one client. Zero disables delegations.
	MaxDelegations int
	// Attach creates the value of Session.Attached.
	Attach func(*Session) any
	// Extend decodes the output of Extension.AppendRecord.
	Extend func(*Client, []byte) (Extension, error)
}

// An Extension is the part of a client's state that is specific to a minor version.
type Extension interface {
	// AppendRecord appends the data that must survive a failover.
	AppendRecord(b []byte) []byte
}

// A Manager holds the state of all clients of an identity.
type Manager struct {
	cfg      Config
	table    table
	shares   shares
	recalls  recalls
	sessions sessionTable

	delegations delegations
	unseals     unseals
	restarted   atomic.Int64 // cluster.Time of the last RestartLeases

	mu          sync.Mutex // guards the fields below, and the marked fields of Client
	clients     map[uint64]*Client
	slots       map[uint16]*Client // by Client.Slot
	confirmed   map[clientName]*Client
	unconfirmed map[clientName]*Client
	nextClient  uint32
	nextSlot    uint16
	nextSession uint32
}

// New returns a Manager with no clients.
func New(cfg Config) *Manager {
	cfg.MaxClients = min(cfg.MaxClients, 1<<16-1)
	return &Manager{
		cfg:         cfg,
		unseals:     unseals{m: make(map[vfs.SealID][]*bulkRecall)},
		clients:     make(map[uint64]*Client),
		slots:       make(map[uint16]*Client),
		confirmed:   make(map[clientName]*Client),
		unconfirmed: make(map[clientName]*Client),
	}
}

// Counts returns the number of client records, sessions and opens.
func (m *Manager) Counts() (clients, sessions, opens int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.clients {
		clients++
		sessions += len(c.sessions)
		c.mu.Lock()
		opens += len(c.opens)
		c.mu.Unlock()
	}
	return clients, sessions, opens
}
