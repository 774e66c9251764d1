package registry

import (
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/hawserfs/hawser/cluster"
)

// A UUID names a cluster or a store: 16 random bytes.
type UUID = [16]byte

// A Cluster is the cluster's identity. It never changes.
type Cluster struct {
	UUID    UUID
	Name    string
	Key     [32]byte // key of the MAC in file handles
	Created cluster.Time
}

// ID returns the UUID in hexadecimal, as nodes send it when they connect.
func (c *Cluster) ID() string { return hex.EncodeToString(c.UUID[:]) }

// Roles is a set of node roles.
type Roles uint8

// The roles.
const (
	RoleMeta Roles = 1 << iota // may be a Raft voter
	RoleData                   // stores blobs
	RoleNFS                    // is a front-end

	AllRoles = RoleMeta | RoleData | RoleNFS
)

// Has reports whether all of r are among the roles.
func (s Roles) Has(r Roles) bool { return s&r == r }

// String returns the roles as "meta,data,nfs".
func (s Roles) String() string {
	var names []string
	for i, name := range []string{"meta", "data", "nfs"} {
		if s.Has(1 << i) {
			names = append(names, name)
		}
	}
	return strings.Join(names, ",")
}

// A NodeState is the recorded state of a node.
type NodeState uint8

// The states of a node.
const (
	NodeUp NodeState = iota
	NodeDown
	NodeRemoved
)

// String returns "up", "down" or "removed".
func (s NodeState) String() string {
	if s > NodeRemoved {
		return "unknown"
	}
	return [...]string{"up", "down", "removed"}[s]
}

// A Node is a current or former member of the cluster.
type Node struct {
	ID       cluster.NodeID
	PeerAddr string // host:port for other nodes
	NFSAddr  string // host:port for clients; empty if it is not a front-end
	Roles    Roles
	Rack     string // failure domain above the node; may be empty
	State    NodeState
	Since    cluster.Time // when it entered State
	Joined   cluster.Time
	// Incarnation distinguishes the node's data directory from any other that has had its name.
	// A node that lost its Raft log must not vote as its former self.
	Incarnation UUID
	Draining    bool   // it gets no floating addresses
	Pool        string // "" for the default pool
}

// A StoreState is the recorded state of a store.
type StoreState uint8

// The states of a store.
const (
	StoreUp      StoreState = iota
	StoreDown               // its node is up without it
	StoreFailed             // its disk has failed: nothing more is written to it
	StoreRemoved            // it was permanently removed
)

// String returns "up", "down", "failed" or "removed".
func (s StoreState) String() string {
	if s > StoreRemoved {
		return "unknown"
	}
	return [...]string{"up", "down", "failed", "removed"}[s]
}

// A Store is a disk of a node.
type Store struct {
	ID       cluster.StoreID
	UUID     UUID
	Node     cluster.NodeID
	Capacity uint64 // bytes
	Used     uint64 // bytes, as last reported
	State    StoreState
	Since    cluster.Time // when it entered State; 0 if unknown
	Draining bool         // its data is moving to other stores
	// Disk is the last reported class of its disk, or AnyDisk if none was ever reported.
	Disk cluster.DiskClass
}

// An FSID identifies a volume to NFS clients (RFC 8881 §5.8.1.9). Major identifies the cluster
// and is never 0; Minor is the volume's id.
type FSID struct {
	Major, Minor uint64
}

// A Volume is a file system.
type Volume struct {
	ID      cluster.VolumeID
	Name    string
	FSID    FSID
	Class   cluster.Class // the initial class of its root directory
	Created cluster.Time
	Voters  []cluster.NodeID // the initial members of its group
	State   VolumeState
	Since   cluster.Time // when it entered State; 0 if it has always been live
	// Until is when a deleted volume may be purged.
	Until cluster.Time
	// Changes counts how often the volume was deleted or undeleted.
	Changes uint32
	// Pool is the pool that serves the volume; "" for the default pool.
	Pool string
	Move Move
	// Adopter is the incarnation of the node whose replica continued after a recovery, if any.
	Adopter UUID
}

// Title returns the volume's name for display. Unless the volume is live, that includes its
// state and id, because another volume may have the same name.
func (v *Volume) Title() string {
	if v.State == VolumeLive {
		return v.Name
	}
	return fmt.Sprintf("%s (%s, %d)", v.Name, v.State, v.ID)
}

// A VolumeState is the stage of a volume's life.
type VolumeState uint8

// The states of a volume.
const (
	VolumeLive    VolumeState = iota
	VolumeDeleted             // hidden from clients, but can be restored
	VolumePurged              // its data is being removed or is gone; the record keeps its id from being reused
)

// String returns "live", "deleted" or "purged".
func (s VolumeState) String() string {
	if s > VolumePurged {
		return "unknown"
	}
	return [...]string{"live", "deleted", "purged"}[s]
}

// The limits of names and groups.
const (
	MaxNodeName   = 64  // bytes in a node's name
	MaxVolumeName = 64  // bytes in a volume's name
	MaxAddr       = 255 // bytes in an address, a rack's or the cluster's name
	MaxVoters     = 5   // of a group
)

// CheckName returns an error unless name is valid for a volume or node. A name consists of
// letters, digits, '.', '_' and '-', and starts with a letter or digit. The error is
// ENAMETOOLONG for more than limit bytes, and otherwise EBADNAME.
func CheckName(name string, limit int) error { return checkName(name, limit).Err() }

func checkName(name string, limit int) cluster.Errno {
	if len(name) > limit {
		return cluster.ENAMETOOLONG
	}
	for i := range len(name) {
		c := name[i]
		alnum := c >= '0' && c <= '9' || c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z'
		if !alnum && (i == 0 || c != '.' && c != '_' && c != '-') {
			return cluster.EBADNAME
		}
	}
	if name == "" {
		return cluster.EBADNAME
	}
	return cluster.OK
}

// A NodeChanged event says that a node was added or changed.
type NodeChanged struct{ Node Node }

// A StoreChanged event says that a store was added or changed.
type StoreChanged struct{ Store Store }

// A VolumeCreated event reports a new volume.
type VolumeCreated struct{ Volume Volume }

// A VolumeChanged event reports that a volume was deleted, undeleted, purged, moved or recovered.
type VolumeChanged struct{ Volume Volume }
