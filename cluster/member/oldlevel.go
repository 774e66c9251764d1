package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/wait"
)

// A member below cluster.OldestLevel cannot serve, because this program uses every feature of that
// level. It runs RaiseOldLevel first, which raises the level without taking away a rollback that
// a running cluster still has:
//
//   - The node opens nothing while an older program answers at the address of a member. After
//     that it opens only group 0, and proposes only the commands of the raise.
//   - It refuses the connections of every older program (see Config.peerLevel). The previous
//     release supports OldestLevel, but may still have older peers or be rolled back. Only nodes
//     that run this program therefore elect the leader and commit the raise, and once they have,
//     the older programs lack a quorum for ever.
//   - Only the leader of group 0 proposes the raise, after it has asked every member again.
//   - node.json gets the level last, so a crash at any step leads back here.
//
// A member that does not answer counts as dead. It catches up with group 0 when it returns.

// oldLevelAdvice tells an administrator how to upgrade a cluster that is below cluster.OldestLevel.
const oldLevelAdvice = "either stop all nodes and start them all with this program, " +
	"or put the previous program back and upgrade through each release up to 0.8, each time with `hawser upgrade finish`"

// explainAfter is how long a follower waits for the raise before it reports a reason.
const explainAfter = 5 * time.Second

// oldestLevel returns the lowest level at which the node serves.
func (c *Config) oldestLevel() cluster.Level {
	return min(cmp.Or(c.InitialLevel, cluster.OldestLevel), cluster.OldestLevel)
}

// peerLevel returns the level that the programs of the node's peers must support. If an interrupted
// Finish requires cluster.OldestLevel, every member has supported that level and none may roll back.
func (c *Config) peerLevel(id identity) cluster.Level {
	if id.Cluster != "" && id.required() < c.oldestLevel() {
		return cluster.NewestLevel
	}
	return max(id.required(), c.oldestLevel())
}

// checkServes returns EVERSION (wrapped) if the node belongs to a cluster at whose level it cannot serve.
func (c *Config) checkServes(id identity) error {
	if level := max(id.Level, cluster.Level1); id.Cluster != "" && level < c.oldestLevel() {
		return cluster.EVERSION.Errorf("the cluster is at feature level %d, and this program serves only from level %d on: %s",
			level, cluster.OldestLevel, oldLevelAdvice)
	}
	return nil
}

// CheckServes returns an error if the data directory in c.Dir needs RaiseOldLevel before Start. It
// changes nothing, and leaves a missing or damaged node.json to Start.
func (c *Config) CheckServes() error {
	id, err := readIdentity(c.Dir, c.Self)
	if err != nil {
		return nil
	}
	return c.checkServes(id)
}

// RaiseOldLevel waits until the cluster of a stopped member has reached cluster.OldestLevel, and raises it
// to that level if the node leads group 0. It calls waiting with each new reason for a delay. The caller
// then closes cfg.Peer, and calls Start with another endpoint.
func RaiseOldLevel(ctx context.Context, cfg Config, waiting func(reason error)) (err error) {
	n, err := loadNode(cfg)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.Close()) }()
	defer context.AfterFunc(ctx, n.cancel)()
	cfg.Peer.Handle(peer.ServiceMember, n.serveBelowLevel)
	if err := cmp.Or(n.locator.detectClone(), n.locator.checkNotClone()); err != nil {
		return err
	}
	n.wg.Go(n.locator.run)
	n.startJob("trusted keys", time.Second, n.trust.follow)
	for reported := ""; ; {
		reason := n.checkOldPeers()
		if reason == nil {
			if err := n.opener.openZero(); err != nil {
				return err
			}
			if reason = n.step("waiting for the cluster", n.reachOldestLevel); reason == nil {
				return nil
			}
		}
		if err := cmp.Or(ctx.Err(), n.LeftOutBy()); err != nil {
			return err
		}
		if reason.Error() != reported {
			reported = reason.Error()
			waiting(fmt.Errorf("%w; %w", reason, n.cfg.checkServes(n.local.get())))
		}
		wait.Sleep(ctx, time.Second)
	}
}

// serveBelowLevel answers the requests by which nodes find and trust each other, and refuses the others.
func (n *Node) serveBelowLevel(ctx context.Context, req *peer.Request) (peer.Reply, error) {
	ctx, end, err := n.beginRequest(ctx)
	if err != nil {
		return peer.Reply{}, err
	}
	defer end()
	return req.ServeJSON(ctx, func(ctx context.Context, q request) (a reply, err error) {
		switch {
		case q.Levels != nil:
			a.Levels, err = n.upgrade.serve(ctx, levelRequest{Node: q.Levels.Node, Require: q.Levels.Require})
			return a, err
		case q.Locate != nil, q.Replica != nil, q.Trust != nil && *q.Trust == trustRequest{Node: q.Trust.Node}:
			return n.answer(ctx, q)
		}
		return a, cluster.EAGAIN.Errorf("node %s is waiting for feature level %d", n.cfg.Self, cluster.OldestLevel)
	})
}

// checkOldPeers returns an error if a member runs a program that this node refuses, unless
// another member shows that the level has been raised.
func (n *Node) checkOldPeers() error {
	addrs := map[cluster.NodeID]string{}
	maps.Copy(addrs, n.locator.saved())
	if r, err := n.groups.Registry(); err == nil {
		maps.Copy(addrs, n.locator.addresses(r))
	}
	delete(addrs, n.cfg.Self)
	ctx, cancel := context.WithTimeout(n.ctx, announceTimeout)
	defer cancel()
	ids := slices.Sorted(maps.Keys(addrs))
	replies, faults := make([]reply, len(ids)), make([]error, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() { replies[i], faults[i] = n.ask(ctx, addrs[id], request{Levels: &levelRequest{Node: id}}) })
	}
	wg.Wait()
	if err := n.ctx.Err(); err != nil {
		return err // the members only seem to be dead
	}
	if slices.ContainsFunc(replies, func(a reply) bool { return a.Levels.Level >= cluster.OldestLevel }) {
		return nil
	}
	if i := slices.IndexFunc(faults, func(err error) bool { return errors.Is(err, cluster.EVERSION) }); i >= 0 {
		return fmt.Errorf("node %s still runs an older release, so this node serves nothing and leaves its data unchanged", ids[i])
	}
	return nil
}

// reachOldestLevel records group 0's level in node.json once that is high enough. The leader raises it.
func (n *Node) reachOldestLevel(ctx context.Context) error {
	zero, err := n.groups.group0()
	if err != nil {
		return err
	}
	r := registry.View{Reader: zero.machine.Reader()}
	patience, cancel := context.WithTimeout(ctx, explainAfter)
	defer cancel()
	for r.Level() < cluster.OldestLevel {
		if zero.group.IsLeader() {
			if _, err := n.groups.RegistryAt(ctx); err != nil {
				return err
			}
			if _, created := r.Cluster(); !created { // Init was interrupted, and will commit the level of node.json
				return n.local.update(func(id *identity) { id.Level = cluster.OldestLevel })
			}
			if err := n.commitOldestLevel(ctx, r); err != nil {
				return err
			}
		} else if !wait.Sleep(patience, 50*time.Millisecond) {
			return n.explainNoRaise(zero)
		}
	}
	// After a crash, a node whose node.json has the level must also see the pause, with or without a quorum.
	if _, _, err := zero.machine.Flush(); err != nil {
		return err
	}
	return n.upgrade.adopt(r)
}

// explainNoRaise returns the reason why a follower has not seen the raise.
func (n *Node) explainNoRaise(zero *groupMember) error {
	if n.locator.isRemoved.Load() {
		return errors.New("this node was removed from the cluster")
	}
	if leader, known := zero.group.Leader(); known {
		return fmt.Errorf("its leader, node %s, has not raised the feature level: run `hawser status` there", leader)
	}
	return errors.New("a quorum of its nodes must run this program")
}

// commitOldestLevel commits the raise as the leader of group 0, whose records in r must be current.
func (n *Node) commitOldestLevel(ctx context.Context, r registry.View) error {
	if err := n.checkOldPeers(); err != nil {
		return err
	}
	if err := n.keepExportRights(ctx, r); err != nil {
		return fmt.Errorf("failed to convert the export rules: %w", err)
	}
	// Lifecycle and purge rules exist from level 5 on, and delete more from level 9 on.
	if level := r.Level(); level >= cluster.Level5 && level < cluster.Level9 {
		if _, err := n.groups.propose0AsLeader(ctx, &registry.PauseDeletions{Paused: true}); err != nil {
			return err
		}
		n.log.Warn("paused the automatic deletions, because lifecycle and purge rules now delete more: " +
			"review `hawser lifecycle show`, then run `hawser deletions resume`")
	}
	_, err := n.groups.propose0AsLeader(ctx, &registry.RaiseLevel{Level: cluster.OldestLevel})
	return err
}

// keepExportRights rewrites the export rules of a cluster below cluster.Level11, so that every client keeps
// its rights at that level. A repetition changes nothing.
func (n *Node) keepExportRights(ctx context.Context, r registry.View) error {
	if err := n.exports.Refresh(); err != nil {
		return err
	}
	t := *n.exports.Table()
	var inherited, admitted []string
	var err error
	if t.Exports, inherited, err = t.WriteOutInherited(r.VolumePath); err != nil {
		return err
	}
	// A member that does not answer may serve RDMA. The option grants only what its rule has granted so far.
	mayServeRDMA := func(l NodeLevel) bool { return l.RDMA || l.Error != "" }
	asking, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	if slices.ContainsFunc(n.upgrade.survey(asking, r, levelRequest{}).Nodes, mayServeRDMA) {
		if t.Exports, admitted, err = t.WriteOutRDMA(); err != nil {
			return err
		}
	}
	changes := slices.Concat(inherited, admitted)
	if len(changes) == 0 {
		return nil
	}
	t.Version++
	if err := n.exports.Validate(&t); err != nil {
		return err
	}
	if _, err := n.groups.propose0AsLeader(ctx, n.exports.command(&t)); err != nil {
		return err
	}
	n.log.Warn("changed the export rules so that every client keeps its access: copy the output of `hawser export list` "+
		"into your cluster file or inventory, if you use one", "changes", changes)
	return nil
}

// raiseKinds are the commands of commitOldestLevel.
var raiseKinds = []fsm.Kind{registry.KindSetExports, registry.KindPauseDeletions, registry.KindRaiseLevel}

// admitBelowLevel refuses every command but those of raiseKinds.
func admitBelowLevel(cmd []byte) error {
	env, _, err := fsm.ParseCommand(cmd)
	if err == nil && !slices.Contains(raiseKinds, env.Kind) {
		return cluster.EAGAIN.Errorf("this node is waiting for feature level %d", cluster.OldestLevel)
	}
	return err
}

// checkJoinedLevel returns EVERSION (wrapped) if this node cannot serve in a cluster of the given level.
func (c *Config) checkJoinedLevel(level cluster.Level) error {
	if level < c.oldestLevel() {
		return cluster.EVERSION.Errorf("the cluster is at feature level %d, and this program serves only from level %d on: "+
			"run `hawser upgrade finish` there first", level, cluster.OldestLevel)
	}
	return nil
}

// checkLevelAt asks the member at addr for its level, so that a cluster does not record a node that
// cannot serve in it. The join that follows reports any other failure.
func (ms *membership) checkLevelAt(ctx context.Context, addr string) error {
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	id, err := ms.cfg.Peer.Identify(ctx, addr)
	if err != nil {
		return nil
	}
	a, err := ms.ask(ctx, addr, request{Levels: &levelRequest{Node: id}})
	if err != nil {
		return nil
	}
	return ms.cfg.checkJoinedLevel(a.Levels.Level)
}
