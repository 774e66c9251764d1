package member

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member/internal/replica"
)

// A Replica is this node's copy of a group. Compare collects the state hashes of all
// members at a common index, and Publish makes those that are outvoted rebuild.
type Replica = replica.Replica

// replicas is what the groups on this node share.
type replicas struct {
	ledger *replica.Ledger
	cache  *fsm.Cache
	tried  sync.Map // group ids that this process has tried to open
}

// asideDir is where a damaged replica is kept while it is rebuilt.
func asideDir(data string, id cluster.GroupID) string {
	return filepath.Join(data, "damaged", fmt.Sprint(uint32(id)))
}

// checkIntact refuses a data directory with a damaged or partly rebuilt replica as the
// source of a recovery, which would make that replica the only one.
func checkIntact(data string) error {
	for _, pattern := range []string{"damaged/*", "groups/*/" + replica.DamageFile} {
		// Glob fails only for a malformed pattern.
		if found, _ := fs.Glob(os.DirFS(data), pattern); len(found) > 0 {
			return fmt.Errorf("a replica on this node is damaged, or was rebuilt and not verified: recover on another node, "+
				"or move %s elsewhere to use this node's replicas as they are", filepath.Join(data, found[0]))
		}
	}
	return nil
}

// hasVolumeReplicas reports whether a data directory holds a volume. If so, group 0
// exists already, even if there is no ledger to say so.
func hasVolumeReplicas(data string) bool {
	// Glob fails only for a malformed pattern.
	found, _ := fs.Glob(os.DirFS(data), "groups/[1-9]*")
	return len(found) > 0
}

// replicaFault names a replica among the node's Faults.
func replicaFault(id cluster.GroupID) string { return fmt.Sprintf("group %d replica", id) }

// quorumTimeouts is how many heartbeat timeouts a damaged replica gives the others to
// elect a leader.
const quorumTimeouts = 10

// memTableBytes sizes a group's memtables. A busy group keeps two, which Pebble charges
// to the shared cache, so all volumes together get about a quarter of it.
func memTableBytes(cache int64, id cluster.GroupID, volumes int) uint64 {
	const least, most = 1 << 20, 64 << 20
	if id == cluster.ClusterGroup {
		return least
	}
	return uint64(min(max(cache/8/int64(max(volumes, 1)), least), most))
}

// MetadataCache returns the cache that the state machines of all groups share.
func (n *Node) MetadataCache() *fsm.Cache { return n.replicas.cache }

// recordJoin stores which volumes are older than this node's membership, as soon as r
// has the node's own record. The node opens no volume and is made no voter before.
func (s *replicas) recordJoin(r registry.View, id identity) error {
	if s.ledger.Joined() {
		return nil
	}
	incarnation, err := parseUUID(id.Incarnation)
	if err != nil {
		return err
	}
	if own, ok := r.Node(id.Node); !ok || own.Incarnation != incarnation {
		return nil
	}
	var last cluster.GroupID
	// A founder that has peers but no ledger comes from the first release, or has lost it.
	if !id.Founder || len(r.Nodes()) > 1 {
		for _, v := range r.Volumes() {
			last = max(last, v.ID)
		}
	}
	return s.ledger.SetJoined(last)
}

// promotable reports whether g's leader may make this node a voter. A voter that
// abstains could cost the group its quorum.
func (s *replicas) promotable(g *group.Group) bool {
	_, abstains := g.CatchingUp()
	return !abstains && s.ledger.Joined()
}
