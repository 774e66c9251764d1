package csidriver

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"path"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// Kubernetes stores these ids, so their formats cannot change:
//
//	claim:PATH/NAME               a claim
//	snapshot:PATH/NAME@SNAPSHOT   a snapshot of that claim
//	/VOLUME/DIRECTORY             a static volume, which the driver neither creates nor exports
const (
	claimScheme    = "claim:"
	snapshotScheme = "snapshot:"
)

// nodeID returns a node's address in IPv6 form with its name as the zone, as in
// ::ffff:10.0.0.7%worker-1, or only the address if it has no name.
func nodeID(n api.AttachedNode) string {
	if n.Name == "" {
		return n.Address.String()
	}
	return netip.AddrFrom16(n.Address.As16()).WithZone(n.Name).String()
}

func parseNodeID(id string) (api.AttachedNode, error) {
	addr, err := netip.ParseAddr(id)
	if err != nil || addr.Zone() != "" && !isPlainName(addr.Zone()) {
		return api.AttachedNode{}, status.Errorf(codes.NotFound, "%q is not the id of a node", id)
	}
	return api.AttachedNode{Name: addr.Zone(), Address: addr.WithZone("").Unmap()}, nil
}

const maxName = 63

func isPlainName(name string) bool { return registry.CheckName(name, maxName) == nil }

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%x", sum[:16])
}

// plainName returns name, as for all that Kubernetes generates, or else a hash of it.
func plainName(name string) string {
	if isPlainName(name) {
		return name
	}
	return "name-" + digest(name)
}

func isVolumePath(p string) bool { return path.IsAbs(p) && p != "/" && p == path.Clean(p) }

// A claim is the directory name in root, which is one of the token's paths.
type claim struct{ root, name string }

func (c claim) id() string     { return claimScheme + c.dir() }
func (c claim) dir() string    { return c.root + "/" + c.name }
func (c claim) data() string   { return c.dir() + "/" + api.ClaimData }
func (c claim) volume() string { return api.VolumeOf(c.root) }

// cloneSnapshot names the snapshot that exists while the claim is being cloned from another.
func (c claim) cloneSnapshot() string {
	return api.ClaimSnapshotPrefix(c.root) + c.name + volume.CloneSnapshotSuffix
}

func parseClaim(id string) (claim, error) {
	dir, ok := strings.CutPrefix(id, claimScheme)
	c := claim{path.Dir(dir), path.Base(dir)}
	switch {
	case id == "":
		return c, invalid("the volume id is missing")
	case isStatic(id):
		return c, invalid("%s is a static volume, which the driver only mounts", id)
	case !ok || !isVolumePath(c.root) || !isPlainName(c.name) || c.dir() != dir:
		return c, status.Errorf(codes.NotFound, "%q is neither the id of a claim nor a path such as /main/datasets", id)
	}
	return c, nil
}

func isStatic(id string) bool { return isVolumePath(id) }

// mountedPath returns the directory that is mounted for a claim or a static volume.
func mountedPath(id string) (string, error) {
	if isStatic(id) {
		return id, nil
	}
	c, err := parseClaim(id)
	return c.data(), err
}

// A claimSnapshot is a snapshot of the volume that stands for a snapshot of one claim.
type claimSnapshot struct {
	source claim
	name   string
}

func (s claimSnapshot) id() string { return snapshotScheme + s.source.dir() + "@" + s.name }

// namePrefix is the start of volumeSnapshot that does not depend on the claim's name.
func (s claimSnapshot) namePrefix() string {
	return api.ClaimSnapshotPrefix(s.source.root) + s.name + "@"
}

// volumeSnapshot returns the name of the volume's snapshot.
func (s claimSnapshot) volumeSnapshot() string { return s.namePrefix() + s.source.name }

func parseSnapshot(id string) (claimSnapshot, error) {
	rest, ok := strings.CutPrefix(id, snapshotScheme)
	if i := strings.LastIndexByte(rest, '@'); ok && i > 0 && isPlainName(rest[i+1:]) {
		if source, err := parseClaim(claimScheme + rest[:i]); err == nil {
			return claimSnapshot{source, rest[i+1:]}, nil
		}
	}
	return claimSnapshot{}, status.Errorf(codes.NotFound, "%q is not the id of a snapshot", id)
}
