package offline

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/disk"
	"github.com/hawserfs/hawser/conf"
)

// Recoverer returns the member.Recoverer of a stopped node. Unlike Recover, it takes no lock and
// makes no safety checks.
func Recoverer(c conf.Config) *member.Recoverer {
	return &member.Recoverer{
		Self: cluster.NodeID(c.Node.Name), Dir: c.Node.Data, LogStore: group.LogStore(c.Raft.Log),
		CacheBytes: int64(c.Cache.Metadata), Now: time.Now,
	}
}

// PlanRecovery describes the state from which a recovery on a stopped node would continue.
func PlanRecovery(c conf.Config) (p member.RecoveryPlan, err error) {
	lock, err := disk.LockDir(c.Node.Data)
	if err != nil {
		return p, err
	}
	p, err = Recoverer(c).Plan()
	return p, errors.Join(err, lock.Close())
}

// Recover rebuilds a cluster from one stopped node; see member.Recoverer. It refuses while
// another node of the cluster responds, and calls confirm before it changes anything.
func Recover(ctx context.Context, c conf.Config, confirm func(member.RecoveryPlan) error) (err error) {
	lock, err := disk.LockDir(c.Node.Data)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	r := Recoverer(c)
	if r.Rejoining() {
		return errors.New("an earlier run with --rejoin was interrupted: repeat it")
	}
	p, err := r.Plan()
	if err != nil {
		return err
	}
	damaged := slices.ContainsFunc(p.Groups, func(g member.GroupPlan) bool { return g.Damage != "" })
	if len(p.Dropped) == 0 && !p.Begun && !damaged {
		return fmt.Errorf("node %s is the only node of the cluster: there is nothing to recover, start its server", p.Self)
	}
	security, err := member.PeerSecurity(r.Dir, r.Self)
	if err != nil {
		return err
	}
	anyRecovery := func(id string) bool { return peer.SameOrigin(id, p.ClusterID) }
	if err := refuseIfAlive(ctx, p, security, anyRecovery); err != nil {
		return err
	}
	if err := confirm(p); err != nil {
		return err
	}
	// A node may have started while the prompt was waiting.
	if err := refuseIfAlive(ctx, p, security, anyRecovery); err != nil {
		return err
	}
	excluded := make([]cluster.NodeID, len(p.Dropped))
	for i, n := range p.Dropped {
		excluded[i] = n.ID
	}
	request, err := json.Marshal(map[string][]cluster.NodeID{"excluded": excluded})
	if err != nil {
		return err
	}
	return audit.New(c.Node.Data, slog.Default()).Record(audit.Self(), "cluster recover", request, r.Run)
}

// aliveTimeout bounds how long a node may take to answer.
const aliveTimeout = 3 * time.Second

// refuseIfAlive returns an error if a node that the recovery would exclude is still running
// under a cluster id that counts.
func refuseIfAlive(ctx context.Context, p member.RecoveryPlan, security peer.Security, counts func(clusterID string) bool) error {
	e, err := peer.Listen(peer.Config{
		Self: p.Self, ClusterID: p.ClusterID, Listen: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler), DialTimeout: aliveTimeout,
		Security: security,
	})
	if err != nil {
		return err
	}
	found := make([]string, len(p.Dropped))
	alive := make([]bool, len(p.Dropped))
	var wg sync.WaitGroup
	for i, n := range p.Dropped {
		wg.Go(func() {
			at, err := e.Probe(ctx, n.PeerAddr)
			switch {
			case !at.Connected:
			case err != nil:
				found[i] = fmt.Sprintf("address %s of node %s accepts connections but does not respond: the node may be frozen; make sure that its process is stopped", n.PeerAddr, n.ID)
			case at.Cluster != "" && counts(at.Cluster):
				found[i], alive[i] = fmt.Sprintf("node %s answers at %s", at.Node, n.PeerAddr), true
			}
		})
	}
	wg.Wait()
	why, closeErr := slices.DeleteFunc(found, func(reason string) bool { return reason == "" }), e.Close()
	if len(why) == 0 {
		return closeErr
	}
	advice := "first stop the server of every node that recovery will exclude"
	if g, ok := majority(p, alive); ok {
		advice = fmt.Sprintf("these nodes and this one form a quorum in %s: start the server of this node and the cluster will resume; do not run recovery", g)
	}
	return errors.Join(fmt.Errorf("refused, nothing was changed: %s: %s", strings.Join(why, "; "), advice), closeErr)
}

// majority names a group in which this node and the running ones form a quorum, if there is one.
func majority(p member.RecoveryPlan, alive []bool) (string, bool) {
	up := []cluster.NodeID{p.Self}
	for i, n := range p.Dropped {
		if alive[i] {
			up = append(up, n.ID)
		}
	}
	for _, g := range p.Groups {
		n := 0
		for _, v := range g.Voters {
			if slices.Contains(up, v) {
				n++
			}
		}
		if n > len(g.Voters)/2 {
			return fmt.Sprintf("group %d", g.ID), true
		}
	}
	return "", false
}

// Rejoin prepares a stopped node to join a recovered cluster with its replicas; see
// member.Recoverer.Rejoin. It refuses while a node of the old cluster responds, and calls confirm
// before it changes anything, unless it resumes.
func Rejoin(ctx context.Context, c conf.Config, confirm func(member.RecoveryPlan) error) (err error) {
	lock, err := disk.LockDir(c.Node.Data)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	r := Recoverer(c)
	if !r.Rejoining() {
		p, err := r.Plan()
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(p.Groups, func(g member.GroupPlan) bool { return g.ID != cluster.ClusterGroup && (!g.Elsewhere || g.Spare) }) {
			return fmt.Errorf("node %s has no volumes to keep: move its node.data aside but keep its data disks in place, and join it again", p.Self)
		}
		security, err := member.PeerSecurity(r.Dir, r.Self)
		if err != nil {
			return err
		}
		if err := refuseIfAlive(ctx, p, security, func(id string) bool { return id == p.ClusterID }); err != nil {
			return err
		}
		if err := confirm(p); err != nil {
			return err
		}
	}
	return audit.New(c.Node.Data, slog.Default()).Record(audit.Self(), "cluster recover", []byte(`{"rejoin":true}`), r.Rejoin)
}
