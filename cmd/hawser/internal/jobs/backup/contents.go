package backup

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// maxShares keeps a cursor with two backups below volume.MaxJobData.
const maxShares = 64

// Contents describes what a backup with settings needs from the cluster that restores it.
type Contents struct {
	Shares []Share `json:"shares,omitempty"`
	// Offloaded is the number of bytes that the volume and its snapshots had in the cold tier.
	Offloaded uint64 `json:"offloaded_bytes,omitempty"`
	// Remotes has the names of the remotes that the classes and rules may use.
	Remotes map[cluster.RemoteID]string `json:"remotes,omitempty"`
	Rules   int                         `json:"rules,omitempty"`
}

// A Share is the file data that is stored in one way.
type Share struct {
	Storage
	Bytes uint64 `json:"bytes"`
}

// Storage says how a file's data is stored.
type Storage struct {
	Form
	Remote cluster.RemoteID `json:"remote,omitempty"`
	// Delayed means that only the files that are old enough are in the remote.
	Delayed bool `json:"delayed,omitempty"`
}

// otherStorage counts the data whose own Storage finds no room among the shares.
var otherStorage = Storage{Copies: 3}

// shareOf returns the data of a file in a snapshot.
func shareOf(v volume.View, a *cluster.Attr) Share {
	if a.Type != cluster.TypeRegular || a.Used == 0 {
		return Share{}
	}
	s := Share{Storage{FormOf(a.Class), a.Class.Remote, a.Class.RemoteAfter != 0}, v.WrittenBytes(a.Ino)}
	if s.Bytes < cluster.MinCoded {
		s.Code = cluster.Code{}
	}
	return s
}

func (c *Contents) find(s Storage) int {
	return slices.IndexFunc(c.Shares, func(x Share) bool { return x.Storage == s })
}

func (c *Contents) add(s Share) {
	if s.Bytes == 0 {
		return
	}
	if c.find(s.Storage) < 0 && len(c.Shares) >= maxShares-1 {
		s.Storage = otherStorage
	}
	if i := c.find(s.Storage); i >= 0 {
		c.Shares[i].Bytes += s.Bytes
	} else {
		c.Shares = append(c.Shares, s)
	}
}

// subtract takes from otherStorage whatever the share's own Storage lacks.
func (c *Contents) subtract(s Share) {
	for _, storage := range []Storage{s.Storage, otherStorage} {
		if i := c.find(storage); i >= 0 {
			n := min(s.Bytes, c.Shares[i].Bytes)
			c.Shares[i].Bytes -= n
			s.Bytes -= n
		}
	}
	c.Shares = slices.DeleteFunc(c.Shares, func(x Share) bool { return x.Bytes == 0 })
}

// Split returns the data that a restore writes to disks, and the number of bytes that it writes to
// the remotes for whose names usable returns true. It estimates the cold part of a Delayed share from Offloaded.
func (c *Contents) Split(usable func(remote string) bool) (onDisks []Share, inRemotes uint64) {
	var delayed, immediate uint64
	for _, s := range c.Shares {
		if s.Delayed {
			delayed += s.Bytes
		} else if s.Remote != 0 {
			immediate += s.Bytes
		}
	}
	coldDelayed := c.Offloaded - min(c.Offloaded, immediate)
	for _, s := range c.Shares {
		var cold uint64
		switch {
		case s.Remote == 0 || !usable(c.Remotes[s.Remote]):
		case s.Delayed && coldDelayed < delayed:
			cold = uint64(float64(s.Bytes) * float64(coldDelayed) / float64(delayed))
		default:
			cold = s.Bytes
		}
		inRemotes += cold
		if s.Bytes > cold {
			onDisks = append(onDisks, Share{s.Storage, s.Bytes - cold})
		}
	}
	return onDisks, inRemotes
}

// WrittenBytes returns the size of a backup's file data. Without Contents, that includes reservations.
func (s *Summary) WrittenBytes() (sum uint64) {
	if s.Contents == nil {
		return s.Bytes
	}
	for _, share := range s.Contents.Shares {
		sum += share.Bytes
	}
	return sum
}

// A Need is the space that the restore of a whole cluster takes for some backups.
type Need struct {
	Disks   uint64 `json:"disk_bytes"`
	Remotes uint64 `json:"remote_bytes"`
	// DisksOnly is the space on disks if no remote is used, as in a rehearsal.
	DisksOnly uint64 `json:"disk_bytes_without_remotes"`
}

// Add adds a backup of a volume. One without Contents counts with three copies.
func (n *Need) Add(s *Summary) {
	c := s.Contents
	if c == nil {
		c = &Contents{Shares: []Share{{otherStorage, s.Bytes}}}
	}
	onDisks, inRemotes := c.Split(func(string) bool { return true })
	n.Disks += footprint(onDisks)
	n.Remotes += inRemotes
	n.DisksOnly += footprint(c.Shares)
}

func footprint(shares []Share) (sum uint64) {
	for _, s := range shares {
		sum += volume.Footprint(s.Apply(cluster.Class{}), s.Bytes)
	}
	return sum
}
