package member

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// An Upgrade shows and raises the cluster's feature level, from any member.
//
// Raising has two phases. First every node durably requires the new level: older
// programs then refuse its data directory, and it refuses their connections. Only
// then does group 0 record the level, which lets nodes use it.
type Upgrade struct {
	*env
	local   *nodeFile
	groups  *groupSet
	locator *locator
}

// Upgrade returns the controls of the cluster's feature level.
func (n *Node) Upgrade() Upgrade { return n.upgrade }

// UpgradeStatus describes the progress of an upgrade.
type UpgradeStatus struct {
	Level  cluster.Level `json:"level"`  // of the cluster
	Target cluster.Level `json:"target"` // the highest that the answering node supports
	// Finishing reports that some nodes require a higher level than the cluster's:
	// Finish is running or was interrupted, and rollback is no longer possible.
	Finishing bool        `json:"finishing"`
	Blockers  []string    `json:"blockers"` // reasons why Finish would fail
	Nodes     []NodeLevel `json:"nodes"`
	Notices   []string    `json:"notices,omitempty"` // the settings that Finish has changed
}

// A NodeLevel holds one node's feature levels, or the error in asking for them.
type NodeLevel struct {
	Node      cluster.NodeID `json:"node"`
	Level     cluster.Level  `json:"level,omitempty"`     // in use
	Supported cluster.Level  `json:"supported,omitempty"` // by its program
	Required  cluster.Level  `json:"required,omitempty"`  // by its data directory
	RDMA      bool           `json:"rdma,omitempty"`      // it is configured for RDMA
	Error     string         `json:"error,omitempty"`
}

// A levelRequest asks for a NodeLevel.
type levelRequest struct {
	Node    cluster.NodeID `json:"node"`              // the intended receiver
	Require cluster.Level  `json:"require,omitempty"` // to require before replying
	Sync    bool           `json:"sync,omitempty"`    // catch up with group 0 first
}

// Status asks every node for its levels. It needs no quorum.
func (u Upgrade) Status(ctx context.Context) (UpgradeStatus, error) {
	r, err := u.groups.Registry()
	if err != nil {
		return UpgradeStatus{}, err
	}
	return u.survey(ctx, r, levelRequest{}), nil
}

// Finish raises the cluster to the newest level. It changes nothing unless every
// node that is not removed answers and supports that level. It can be repeated.
func (u Upgrade) Finish(ctx context.Context) (UpgradeStatus, error) {
	s, err := u.Status(ctx)
	if err != nil || s.Level >= s.Target {
		return s, err
	}
	if len(s.Blockers) == 0 {
		// Ask again with a quorum: this node may not have known of every member.
		r, err := u.groups.RegistryAt(ctx)
		if err != nil {
			return s, fmt.Errorf("cannot finish the upgrade without a quorum: %w", err)
		}
		s = u.survey(ctx, r, levelRequest{})
	}
	if len(s.Blockers) > 0 {
		return s, fmt.Errorf("cannot finish the upgrade:\n  %s", strings.Join(s.Blockers, "\n  "))
	}
	if s, err = u.raise(ctx, s.Target); err != nil {
		return s, fmt.Errorf("upgrade interrupted; do not roll back, run `hawser upgrade finish` again: %w", err)
	}
	return s, nil
}

func (u Upgrade) raise(ctx context.Context, level cluster.Level) (s UpgradeStatus, err error) {
	// Repeat if a node joined meanwhile. One that joins after the last round is
	// checked, and given the requirement, by the node that admits it.
	for prepared := []registry.UUID(nil); ; {
		r, err := u.groups.RegistryAt(ctx)
		if err != nil {
			return s, err
		}
		var members []registry.UUID
		for _, node := range currentNodes(r) {
			members = append(members, node.Incarnation)
		}
		if slices.Equal(members, prepared) {
			if _, err := u.groups.propose0(ctx, &registry.RaiseLevel{Level: level}); err != nil {
				return s, err
			}
			return u.survey(ctx, r, levelRequest{Sync: true}), nil
		}
		if s = u.survey(ctx, r, levelRequest{Require: level}); len(s.Blockers) > 0 {
			return s, errors.New(strings.Join(s.Blockers, "; "))
		}
		prepared = members
	}
}

// currentNodes returns the nodes that are not removed.
func currentNodes(r registry.View) []registry.Node {
	return slices.DeleteFunc(r.Nodes(), func(n registry.Node) bool { return n.State == registry.NodeRemoved })
}

// survey sends q to every node in parallel.
func (u Upgrade) survey(ctx context.Context, r registry.View, q levelRequest) UpgradeStatus {
	nodes := currentNodes(r)
	s := UpgradeStatus{Level: max(r.Level(), u.local.Level()), Target: cluster.NewestLevel, Blockers: []string{}, Nodes: make([]NodeLevel, len(nodes))}
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() { s.Nodes[i] = u.query(ctx, node.ID, q) })
	}
	wg.Wait()
	for _, l := range s.Nodes {
		s.Level = max(s.Level, l.Level)
	}
	for _, l := range s.Nodes {
		s.Finishing = s.Finishing || l.Required > s.Level
		switch {
		case s.Level >= s.Target:
		case l.Error != "":
			s.Blockers = append(s.Blockers, fmt.Sprintf("node %s is unavailable (%s): bring it back with the new release, or remove it with `hawser node remove`", l.Node, l.Error))
		case l.Supported < s.Target:
			s.Blockers = append(s.Blockers, fmt.Sprintf("node %s supports only feature level %d: restart it with the new release", l.Node, l.Supported))
		}
	}
	return s
}

func (u Upgrade) query(ctx context.Context, id cluster.NodeID, q levelRequest) NodeLevel {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	q.Node = id
	addr, _ := u.locator.resolve(id)
	a, err := u.ask(ctx, addr, request{Levels: &q})
	if err != nil {
		return NodeLevel{Node: id, Error: err.Error()}
	}
	return a.Levels
}

func (u Upgrade) serve(ctx context.Context, q levelRequest) (NodeLevel, error) {
	if q.Node != u.cfg.Self {
		return NodeLevel{}, cluster.EAGAIN.Errorf("node %s answers at the address of node %s", u.cfg.Self, q.Node)
	}
	if q.Require != 0 {
		if err := u.local.update(func(id *identity) { id.Required = max(id.Required, q.Require) }); err != nil {
			return NodeLevel{}, err
		}
	}
	if q.Sync {
		r, err := u.groups.RegistryAt(ctx)
		if err == nil {
			err = u.adopt(r)
		}
		if err != nil {
			return NodeLevel{}, err
		}
	}
	return NodeLevel{Node: q.Node, Level: u.local.Level(), Supported: cluster.NewestLevel, Required: u.local.required(), RDMA: u.cfg.RDMA() != ""}, nil
}

// adopt records group 0's level on disk and starts using it.
func (u Upgrade) adopt(r registry.View) error {
	level := r.Level()
	if level <= u.local.Level() {
		return nil
	}
	err := u.local.update(func(id *identity) { id.Level = max(id.Level, level) })
	if err == nil {
		u.log.Info("raised the feature level", "feature_level", level)
	}
	return err
}

// follow adopts group 0's level on a node that missed the end of Finish.
func (u Upgrade) follow(context.Context) error {
	r, err := u.groups.Registry()
	if err != nil {
		return nil // this node is not a member yet
	}
	return u.adopt(r)
}
