package member

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/fsync"
)

// nodeFile holds the contents of node.json.
type nodeFile struct {
	*env

	saving sync.Mutex    // serializes update
	level  atomic.Uint32 // id.Level, for readers that take no lock

	mu sync.RWMutex
	id identity
}

// identity is what a node must know before it can read a state machine. It is stored in
// node.json, which is replaced atomically.
type identity struct {
	Format int `json:"format"`
	// Incarnation distinguishes this data directory from all others that have had the node's
	// name, so that a node that lost its Raft log is not mistaken for the one that voted with
	// it.
	Incarnation string         `json:"incarnation"`
	Node        cluster.NodeID `json:"node"`
	// Cluster is the cluster's UUID, empty until this node is a member.
	Cluster string `json:"cluster,omitempty"`
	// Recovery is the suffix that recoveries have added to the cluster id among peers (see
	// peer.RecoveredID). It is empty if there was none.
	Recovery string `json:"recovery,omitempty"`
	// Founder says that this node bootstraps group 0.
	Founder bool `json:"founder,omitempty"`
	// Founded says that the founder has done so, and must never do it again. It is kept
	// here because the node is only a member for as long as this file exists, whereas the
	// replicas and their ledger can be lost separately. Older releases ignore it.
	Founded bool `json:"founded,omitempty"`
	// Peers holds the addresses of the other nodes, for use until group 0 has arrived and when
	// its records are stale. The map is replaced, never changed.
	Peers map[cluster.NodeID]string `json:"peers,omitempty"`
	// Level is the highest feature level that the cluster is known to have reached.
	Level cluster.Level `json:"level,omitempty"`
	// Required is the level that an upgrade is raising the cluster to.
	Required cluster.Level `json:"required_level,omitempty"`
	// Trust is the newest known trust record. It is replaced, never changed.
	Trust cluster.Trust `json:"trust,omitzero"`
	// Erased is the registry.Secrets.ClearBefore up to which this node has erased group 0's history.
	Erased uint64 `json:"erased,omitempty"`
}

// The formats of node.json. Each excludes the programs that would ignore a field: the second
// adds Recovery, the third the feature levels, and the fourth Trust.
const (
	identityPlain     = 1
	identityRecovered = 2
	identityLeveled   = 3
	identityFormat    = 4
)

// peerID returns the cluster id that nodes present to each other when they connect.
func (id *identity) peerID() string { return id.Cluster + id.Recovery }

// mayFound reports whether the node has yet to bootstrap group 0. Saved peers and a recovery
// also prove that the group exists, in a file from a release that did not record Founded.
func (id *identity) mayFound() bool {
	return id.Founder && !id.Founded && len(id.Peers) == 0 && id.Recovery == ""
}

// required returns the feature level that this node's program and peers must support.
func (id *identity) required() cluster.Level { return max(id.Level, id.Required, cluster.Level1) }

// supported returns EVERSION (wrapped) if the data directory needs a newer program.
func (id *identity) supported(dir string) error {
	if id.Format > identityFormat {
		return cluster.EVERSION.Errorf("%s has format %d, and this program supports up to %d: use a newer hawser",
			filepath.Join(dir, "node.json"), id.Format, identityFormat)
	}
	if id.required() > cluster.NewestLevel {
		return cluster.EVERSION.Errorf("%s requires feature level %d, and this program supports up to %d: use a newer hawser",
			dir, id.required(), cluster.NewestLevel)
	}
	return nil
}

// CheckLevel returns EVERSION (wrapped) if a data directory needs a newer program. It
// accepts a missing or damaged node.json, so that data can still be exported.
func CheckLevel(dir string) error {
	var id identity
	if text, err := os.ReadFile(filepath.Join(dir, "node.json")); err == nil && json.Unmarshal(text, &id) == nil {
		return id.supported(dir)
	}
	return nil
}

// update changes the node's identity, on disk first.
func (nf *nodeFile) update(change func(*identity)) error {
	nf.saving.Lock()
	defer nf.saving.Unlock()
	id := nf.get()
	change(&id)
	if err := id.supported(nf.cfg.Dir); err != nil {
		return err
	}
	if err := id.save(nf.cfg.Dir); err != nil {
		return err
	}
	nf.cfg.Peer.RequireLevel(nf.cfg.peerLevel(id))
	nf.cfg.Peer.SetClusterID(id.peerID())
	nf.level.Store(uint32(id.Level))
	nf.mu.Lock()
	defer nf.mu.Unlock()
	nf.id = id
	return nil
}

// loadIdentity reads the node's identity in dir, or creates one.
func loadIdentity(dir string, self cluster.NodeID) (identity, error) {
	id, err := readIdentity(dir, self)
	if errors.Is(err, fs.ErrNotExist) {
		id := identity{Incarnation: newUUID(), Node: self}
		return id, id.save(dir)
	}
	return id, err
}

// CheckIdentity returns the reason why a node named self could not start with the identity in its
// data directory, if there is one. It changes nothing.
func CheckIdentity(dir string, self cluster.NodeID) error {
	_, err := readIdentity(dir, self)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func readIdentity(dir string, self cluster.NodeID) (identity, error) {
	file := filepath.Join(dir, "node.json")
	text, err := os.ReadFile(file)
	if err != nil {
		return identity{}, err
	}
	var id identity
	if err := json.Unmarshal(text, &id); err != nil {
		return identity{}, fmt.Errorf("%s is corrupt (%w): restore it from a backup, or, if the other nodes have a quorum, move node.data aside but keep its data disks in place, and join under a new name", file, err)
	}
	if err := id.supported(dir); err != nil {
		return identity{}, err
	}
	if id.Node != self {
		return identity{}, fmt.Errorf("%s belongs to node %q, but this node is named %q: nodes cannot be renamed; correct node.name, or use another data directory", dir, id.Node, self)
	}
	return id, nil
}

// save durably writes the identity.
func (id *identity) save(dir string) error {
	id.Format = identityPlain
	if id.Recovery != "" {
		id.Format = identityRecovered
	}
	if id.required() > cluster.Level1 {
		id.Format = identityLeveled
	}
	if id.Trust.Version > 0 {
		id.Format = identityFormat
	}
	text, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return err
	}
	return fsync.WriteFile(filepath.Join(dir, "node.json"), append(text, '\n'))
}

// newUUID returns 128 random bits in hexadecimal.
func newUUID() string {
	var b registry.UUID
	// crypto/rand.Read never fails.
	_, _ = rand.Read(b[:])
	return hex.EncodeToString(b[:])
}

// parseUUID parses the format of newUUID.
func parseUUID(s string) (u registry.UUID, err error) {
	if len(s) != 2*len(u) {
		return u, cluster.EINVAL.Errorf("%q is not a UUID", s)
	}
	if _, err := hex.Decode(u[:], []byte(s)); err != nil {
		return u, cluster.EINVAL.Errorf("%q is not a UUID", s)
	}
	return u, nil
}

// get returns the current contents. The caller must not modify Peers.
func (nf *nodeFile) get() identity {
	nf.mu.RLock()
	defer nf.mu.RUnlock()
	return nf.id
}

// required returns the feature level that this node's peers must support.
func (nf *nodeFile) required() cluster.Level {
	nf.mu.RLock()
	defer nf.mu.RUnlock()
	return nf.id.required()
}

// Member implements [Node.Member].
func (nf *nodeFile) Member() bool {
	return nf.get().Cluster != ""
}
