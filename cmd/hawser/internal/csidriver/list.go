package csidriver

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// A page holds claims of one root, or static volumes, which come last. Its token has one of these forms:
//
//	claims:POSITION:ROOT   the claims of ROOT that follow a position
//	static:ID              the static volumes from ID on
const (
	claimsToken = "claims:"
	staticToken = "static:"
)

// ListVolumes lists the claims with the nodes that they are published on. Every minute, the
// attacher publishes a volume again if the list lacks the id that its node has now. That moves an
// attachment to a node's new address, and gives a name to one that has none.
func (c *Controller) ListVolumes(ctx context.Context, req *csi.ListVolumesRequest) (*csi.ListVolumesResponse, error) {
	if req.MaxEntries < 0 {
		return nil, invalid("max_entries is negative")
	}
	if from, ok := strings.CutPrefix(req.StartingToken, staticToken); ok {
		return c.static.list(from, int(req.MaxEntries)), nil
	}
	roots, err := c.server.ClaimPaths(ctx)
	if err != nil {
		return nil, err
	}
	i, position, ok := parseClaimsToken(req.StartingToken, roots)
	if !ok {
		return nil, status.Errorf(codes.Aborted, "%q does not continue a list of volumes", req.StartingToken)
	}
	if len(roots) == 0 {
		return c.static.list("", int(req.MaxEntries)), nil
	}
	page, err := c.server.Claims(ctx, roots[i], position, int(req.MaxEntries))
	if err != nil {
		return nil, err
	}
	reply := &csi.ListVolumesResponse{}
	for _, x := range page.Claims {
		if isPlainName(x.Name) {
			reply.Entries = append(reply.Entries, listEntry(claim{roots[i], x.Name}.id(), x.Nodes))
		}
	}
	switch {
	case page.Next != 0:
		reply.NextToken = fmt.Sprintf("%s%d:%s", claimsToken, page.Next, roots[i])
	case i+1 < len(roots):
		reply.NextToken = claimsToken + "0:" + roots[i+1]
	case !c.static.empty():
		reply.NextToken = staticToken
	}
	return reply, nil
}

// parseClaimsToken returns the index of a token's root, and the position in it.
func parseClaimsToken(token string, roots []string) (index int, position uint64, ok bool) {
	if token == "" {
		return 0, 0, true
	}
	rest, ok := strings.CutPrefix(token, claimsToken)
	number, root, _ := strings.Cut(rest, ":")
	position, err := strconv.ParseUint(number, 10, 64)
	index = slices.Index(roots, root)
	return index, position, ok && err == nil && index >= 0
}

func listEntry(id string, nodes []api.AttachedNode) *csi.ListVolumesResponse_Entry {
	e := &csi.ListVolumesResponse_Entry{Volume: &csi.Volume{VolumeId: id}, Status: &csi.ListVolumesResponse_VolumeStatus{}}
	for _, n := range nodes {
		e.Status.PublishedNodeIds = append(e.Status.PublishedNodeIds, nodeID(n))
	}
	return e
}

// maxStaticNodes ends a page of static volumes, whose reply must stay below the attacher's 4 MiB.
const maxStaticNodes = 10_000

// staticNodes remembers on which nodes the static volumes are published. That grants nothing, but
// the attacher would publish them again after every list that lacks them. After a restart of the
// controller, it does so once.
type staticNodes struct {
	mu      sync.Mutex
	volumes map[string]map[string]api.AttachedNode // by id, and then by nodeKey
}

func nodeKey(n api.AttachedNode) string { return cmp.Or(n.Name, ":"+n.Address.String()) }

func (s *staticNodes) add(id string, n api.AttachedNode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.volumes == nil {
		s.volumes = map[string]map[string]api.AttachedNode{}
	}
	if s.volumes[id] == nil {
		s.volumes[id] = map[string]api.AttachedNode{}
	}
	delete(s.volumes[id], nodeKey(api.AttachedNode{Address: n.Address}))
	s.volumes[id][nodeKey(n)] = n
}

// remove forgets a node of a volume, or with the zero node, all of them.
func (s *staticNodes) remove(id string, n api.AttachedNode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.volumes[id], nodeKey(n))
	if len(s.volumes[id]) == 0 || !n.Address.IsValid() {
		delete(s.volumes, id)
	}
}

func (s *staticNodes) empty() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.volumes) == 0
}

func (s *staticNodes) list(from string, limit int) *csi.ListVolumesResponse {
	s.mu.Lock()
	defer s.mu.Unlock()
	reply, nodes := &csi.ListVolumesResponse{}, 0
	for _, id := range slices.Sorted(maps.Keys(s.volumes)) {
		if id < from {
			continue
		}
		if nodes > maxStaticNodes || limit > 0 && len(reply.Entries) == limit {
			reply.NextToken = staticToken + id
			break
		}
		nodes += len(s.volumes[id])
		reply.Entries = append(reply.Entries, listEntry(id, slices.Collect(maps.Values(s.volumes[id]))))
	}
	return reply
}
