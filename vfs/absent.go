package vfs

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
)

// ErrAbsent is the error for a file of an Absent volume. It wraps ESTALE, which is what it means
// to a caller that cannot refer its client elsewhere.
var ErrAbsent = fmt.Errorf("another pool serves the volume: %w", cluster.ESTALE)

// An Absent volume is one that other nodes serve (RFC 8881 §11.3). Root lists it, and FS.Volume
// describes it. Every other call with one of its files fails with ErrAbsent.
type Absent struct {
	Volume
	Changes uint64 // as in Mount
	// Locate returns where the volume is served now. It does not block.
	Locate func() Location
}

// A Location says where clients reach a pool.
type Location struct {
	Pool    string // for display
	DNSName string // leads to the Servers; may be empty
	Servers []Server
}

// A Server is an address at which a pool serves NFS.
type Server struct {
	Host    string // an IP address or a host name
	Port    uint16
	Network netip.Prefix // the subnet of Host; invalid if it is unknown
}

// ReferralFS is the part of FS for volumes that are absent, or are reached through junctions.
type ReferralFS interface {
	// Absent returns nil unless the volume is absent. The result must not be modified.
	Absent(id VolumeID) *Absent
	// Suspended reports whether requests for a volume must be retried later.
	Suspended(id VolumeID) bool
	// VolumeRoot is Lookup in Root by a volume's id. The root of an absent volume has
	// placeholder attributes, and its File must not become a handle.
	VolumeRoot(r *Request, id VolumeID) (File, Attr, error)
}

// Refer makes a volume absent until the next Mount or Unmount. If it is mounted, Refer stops
// serving it as Unmount does.
func (s *System) Refer(a Absent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.base.Err() == nil {
		s.unmount(a.ID, unmounted{changes: a.Changes, absent: &a})
	}
}

// Absent implements ReferralFS.
func (s *System) Absent(id VolumeID) *Absent {
	if s.Suspended(id) {
		return nil // its next location is not known yet
	}
	return (*s.unmounted.Load())[id].absent
}

// VolumeRoot implements ReferralFS.
func (s *System) VolumeRoot(r *Request, id VolumeID) (File, Attr, error) {
	root := File{Volume: id, Ino: cluster.RootIno}
	if s.Suspended(id) {
		return File{}, Attr{}, cluster.EAGAIN
	}
	if s.Absent(id) != nil {
		return root, Attr{Ino: cluster.RootIno, Type: cluster.TypeDirectory, Mode: 0o555, Nlink: 2, Size: 4096, Parent: cluster.RootIno}, nil
	}
	m, err := s.mount(root)
	if err != nil {
		return File{}, Attr{}, err
	}
	return m.names.root(r)
}

// volumes returns the entries of Root by id: the mounted and the absent volumes.
func (s *System) volumes() []Volume {
	var all []Volume
	mounts := *s.mounts.Load()
	for _, m := range mounts {
		all = append(all, m.Volume)
	}
	for id, u := range *s.unmounted.Load() {
		if u.absent != nil && mounts[id] == nil {
			all = append(all, u.absent.Volume)
		}
	}
	slices.SortFunc(all, func(a, b Volume) int { return cmp.Compare(a.ID, b.ID) })
	return all
}

// maxSources bounds the result of Location.Sources.
const maxSources = 4

// Sources returns a few arguments for mount(8) that lead to a path in the pool.
func (l Location) Sources(path string) (sources []string) {
	if l.DNSName != "" {
		sources = append(sources, l.DNSName+":"+path)
	}
	for _, s := range l.Servers {
		if strings.Contains(s.Host, ":") {
			s.Host = "[" + s.Host + "]"
		}
		sources = append(sources, s.Host+":"+path)
	}
	sources = slices.Compact(sources)
	return sources[:min(len(sources), maxSources)]
}
