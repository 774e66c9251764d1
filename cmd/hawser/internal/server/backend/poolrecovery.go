package backend

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	// recoveryWait is how long RecoverPool waits for the volumes. They go on by themselves afterwards.
	recoveryWait = 45 * time.Second
	recoveryPoll = 250 * time.Millisecond
	// surveysAtOnce limits the volumes whose nodes are asked concurrently.
	surveysAtOnce = 32
)

// A volumeRecovery is what a request finds in one volume, and what it would do there.
type volumeRecovery struct {
	api.VolumeRecovery
	info    registry.Volume
	record  registry.Recovery
	survey  member.GroupSurvey
	source  registry.KeptReplica // of api.SwitchReplica
	pending bool                 // the volume should become available by itself
}

// PreviewPoolRecovery says what RecoverPool would do.
func (svc *poolService) PreviewPoolRecovery(ctx context.Context, req api.PoolRecoveryRequest) ([]api.VolumeRecovery, error) {
	plan, err := svc.planRecovery(ctx, req)
	return publishRecoveries(plan), err
}

// RecoverPool commits one command for each volume concerned, and waits for the nodes to do the rest.
func (svc *poolService) RecoverPool(ctx context.Context, req api.PoolRecoveryRequest) ([]api.VolumeRecovery, error) {
	plan, err := svc.planRecovery(ctx, req)
	if err != nil {
		return nil, err
	}
	for _, v := range plan {
		if v.Action != "" && len(req.Confirmed) > 0 && !slices.Contains(req.Confirmed, v.Plan) {
			return nil, cluster.ECONFLICT.Errorf("the replicas of volume %s have changed meanwhile, so nothing was done: repeat the command", v.Volume)
		}
	}
	for _, v := range plan {
		switch v.Action {
		case api.RecoverVolume:
			err = svc.member.StopVolume(ctx, v.info, v.survey)
		case api.SwitchReplica:
			err = svc.member.ContinueVolume(ctx, v.info, v.source)
		case api.AcceptRecovery:
			err = svc.member.AcceptRecovery(ctx, v.info, v.record.Rivals())
		}
		if err != nil {
			return nil, fmt.Errorf("volume %s: %w", v.Volume, err)
		}
	}
	err = svc.awaitRecovery(ctx, plan)
	return publishRecoveries(plan), err
}

// awaitRecovery updates the volumes that the plan has changed, until none is pending.
func (svc *poolService) awaitRecovery(ctx context.Context, plan []*volumeRecovery) error {
	changed := slices.DeleteFunc(slices.Clone(plan), func(v *volumeRecovery) bool { return v.Action == "" })
	for deadline := time.Now().Add(recoveryWait); ; {
		r, err := svc.member.RegistryAt(ctx)
		if err != nil {
			return err
		}
		svc.examine(ctx, r, changed)
		changed = slices.DeleteFunc(changed, func(v *volumeRecovery) bool { return !v.pending })
		if len(changed) == 0 || time.Now().After(deadline) || !wait.Sleep(ctx, recoveryPoll) {
			return ctx.Err()
		}
	}
}

func (svc *poolService) planRecovery(ctx context.Context, req api.PoolRecoveryRequest) (plan []*volumeRecovery, _ error) {
	pool, err := registry.ParsePool(req.Pool)
	if err != nil {
		return nil, err
	}
	if req.From != "" && req.Accept {
		return nil, cluster.EINVAL.Errorf("a recovery is either switched to another replica or accepted: give only one of the two")
	}
	if req.Index != 0 && (req.From == "" || req.Volume == "") {
		return nil, cluster.EINVAL.Errorf("an index names a replica only together with its node and its volume")
	}
	r, err := svc.member.RegistryAt(ctx)
	if err != nil {
		return nil, fmt.Errorf("group 0 must have a quorum: start its voters, or if they are gone, use `hawser cluster recover`: %w", err)
	}
	if _, ok := r.Pool(pool); !ok {
		return nil, cluster.ENOENT.Errorf("there is no pool %s: `hawser pool list` lists them", registry.PoolTitle(pool))
	}
	for _, info := range r.Kept() {
		if info.Involves(pool) && (req.Volume == "" || req.Volume == info.Name) {
			plan = append(plan, &volumeRecovery{info: info})
		}
	}
	if req.Volume != "" && len(plan) == 0 {
		return nil, cluster.ENOENT.Errorf("pool %s has no volume %q: `hawser volume list` lists them", registry.PoolTitle(pool), req.Volume)
	}
	svc.examine(ctx, r, plan)
	if req.From != "" {
		return plan, planSwitches(r, plan, req)
	}
	for _, v := range plan {
		if req.Accept {
			v.planAcceptance(req.Volume != "")
		} else {
			v.planStop(r)
		}
	}
	return plan, nil
}

// examine updates the state of volumes.
func (svc *poolService) examine(ctx context.Context, r registry.View, volumes []*volumeRecovery) {
	var g errgroup.Group
	g.SetLimit(surveysAtOnce)
	for _, v := range volumes {
		g.Go(func() error {
			v.info, _ = r.Volume(v.info.ID)
			v.record = r.Recovery(v.info.ID)
			v.survey = member.GroupSurvey{}
			if !v.info.Orphaned() {
				v.survey = svc.member.Survey(ctx, r, v.info)
			}
			v.describe(r)
			return nil
		})
	}
	_ = g.Wait() // none fails
}

func isUp(r registry.View, id cluster.NodeID) bool {
	node, ok := r.Node(id)
	return ok && node.State == registry.NodeUp
}

// describe sets the state of a volume from its records and its survey.
func (v *volumeRecovery) describe(r registry.View) {
	v.Volume, v.Pool, v.Held = v.info.Title(), registry.PoolTitle(v.info.Pool), v.record.Held
	v.Replicas = v.listReplicas()
	s := v.survey
	v.Blocked, v.pending = !s.Led, !s.Led
	unfinished, recovering := member.RecoveryProblem(r, v.info, v.record)
	switch source := v.record.Source.Node; {
	case v.info.Orphaned() || s.Led && recovering:
		v.State = unfinished.Text
	case s.Led:
		v.State = fmt.Sprintf("volume %s has a leader", v.Volume)
	case len(s.Silent) > 0:
		v.State = fmt.Sprintf("volume %s has no leader, but the nodes %v are not down, although they do not answer: fix their links, or stop them", v.Volume, s.Silent)
	case 2*len(s.Able) > len(s.Voters):
		v.State = fmt.Sprintf("volume %s has no leader, but has not lost its quorum: its voters %v are running; see `hawser health` for their links and disks", v.Volume, s.Able)
	case len(s.Voters) == 0 && isUp(r, source) && !slices.ContainsFunc(s.Open, func(l member.ReplicaLog) bool { return l.Node == source }):
		v.State = fmt.Sprintf("volume %s waits for node %s to open its replica: see `hawser status` there", v.Volume, source)
	default:
		v.State = fmt.Sprintf("volume %s has lost its quorum: %d of its voters %v can vote", v.Volume, len(s.Able), s.Voters)
		v.pending = false
	}
}

func (v *volumeRecovery) listReplicas() (list []api.RecoveryReplica) {
	for _, log := range v.survey.Open {
		if !v.survey.Led {
			list = append(list, api.RecoveryReplica{Node: log.Node, Use: "running", LastIndex: log.Last})
		}
	}
	if !v.record.Held {
		return list
	}
	add := func(k registry.KeptReplica, use string) {
		replica := api.RecoveryReplica{Node: k.Node, Use: use, LastTerm: k.Term, LastIndex: k.Index}
		if k.Newest > 0 {
			replica.Newest = time.Unix(0, int64(k.Newest)).UTC()
		}
		list = append(list, replica)
	}
	var newer []registry.KeptReplica
	if source := v.record.Source; source.Node != "" {
		add(source, "source")
		newer = v.record.Newer()
	}
	for _, k := range v.record.Kept {
		if slices.ContainsFunc(newer, k.Same) {
			add(k, "newer")
		} else {
			add(k, "kept")
		}
	}
	return list
}

// decide sets the action for a volume, given the replicas that it uses or gives up.
func (v *volumeRecovery) decide(action api.RecoveryAction, replicas ...registry.KeptReplica) {
	facts := fmt.Appendln(nil, action, v.info.ID, v.info.Move.Step, v.record.Released)
	for _, k := range replicas {
		facts = fmt.Appendln(facts, k.Node, k.Generation, k.Term, k.Index)
	}
	v.Action, v.Plan = action, fmt.Sprintf("%.8x", sha256.Sum256(facts))
}

// planStop recovers a volume that has lost its quorum, if a running node has something to continue from.
func (v *volumeRecovery) planStop(r registry.View) {
	if v.survey.Led || v.pending {
		return
	}
	running := slices.ContainsFunc(v.survey.Open, func(l member.ReplicaLog) bool { return l.Last > 0 })
	kept := slices.ContainsFunc(v.record.Kept, func(k registry.KeptReplica) bool { return !k.Dismissed && isUp(r, k.Node) })
	if !running && !kept {
		v.State = fmt.Sprintf("no running node has a replica of volume %s: start one that has its node.data", v.Volume)
		return
	}
	var survivors []registry.KeptReplica
	for _, log := range v.survey.Open {
		survivors = append(survivors, registry.KeptReplica{Node: log.Node})
	}
	v.decide(api.RecoverVolume, survivors...)
	v.Blocked = false
	v.Loss = fmt.Sprintf("volume %s continues from the newest replica of a running node, without the changes that only other nodes have", v.Volume)
}

// planSwitches switches the volumes of which a node keeps the replica that req asks for.
func planSwitches(r registry.View, plan []*volumeRecovery, req api.PoolRecoveryRequest) error {
	if !isUp(r, req.From) {
		return cluster.ENOENT.Errorf("node %q is not a running member: see `hawser status`", req.From)
	}
	wanted := func(k registry.KeptReplica) bool {
		return k.Node == req.From && !k.Dismissed && (req.Index == 0 || k.Index == req.Index)
	}
	found := false
	for _, v := range plan {
		offers := v.record.Newer()
		if req.Index != 0 && v.record.Held {
			offers = v.record.Kept
		}
		i := slices.IndexFunc(offers, wanted)
		found = found || i >= 0 || wanted(v.record.Source)
		if i < 0 {
			continue
		}
		v.decide(api.SwitchReplica, offers[i])
		v.Blocked, v.source = false, offers[i]
		v.Loss = fmt.Sprintf("volume %s continues in pool %s from the replica of node %s, without any later change", v.Volume, registry.PoolTitle(r.NodePool(req.From)), req.From)
		// Released covers only the present hold. A replica that an earlier recovery has left out may have outlasted another.
		if v.record.Released || v.source.Generation < v.record.Ended {
			v.Loss += "; garbage collection may have run since that replica left its group, so FILES OF THAT REPLICA MAY LACK DATA: export it first to find out"
		}
	}
	switch {
	case found:
		return nil
	case req.Index != 0:
		return cluster.ENOENT.Errorf("node %s offers no replica of volume %s with the last index %d: `--dry-run` without `--from` lists the replicas", req.From, req.Volume, req.Index)
	}
	return cluster.ENOENT.Errorf("node %s keeps no newer replica of these volumes: `--dry-run` without `--from` lists the replicas, and `--index` chooses any of them", req.From)
}

// planAcceptance ends a volume's hold. It gives up a replica that is known to differ only if the volume was named.
func (v *volumeRecovery) planAcceptance(named bool) {
	if !v.Held || v.info.Orphaned() {
		return
	}
	rivals := v.record.Rivals()
	if len(rivals) > 0 && !named {
		v.Blocked = true
		v.State += fmt.Sprintf(": switch to the other replica with `--from %[1]s --volume %[2]s --index %[3]d`, or give it up with `--accept --volume %[2]s`", rivals[0].Node, v.info.Name, rivals[0].Index)
		return
	}
	v.decide(api.AcceptRecovery, rivals...)
	v.Loss = fmt.Sprintf("the data of the changes that volume %s lacks is deleted, so that no other replica can bring them back", v.Volume)
	var keepers []cluster.NodeID
	for _, k := range rivals {
		keepers = append(keepers, k.Node)
	}
	if len(keepers) > 0 {
		v.Loss += fmt.Sprintf("; that gives up the replicas that the nodes %v keep, which may have such changes", keepers)
	}
}

func publishRecoveries(plan []*volumeRecovery) []api.VolumeRecovery {
	list := make([]api.VolumeRecovery, len(plan))
	for i, v := range plan {
		list[i] = v.VolumeRecovery
	}
	return list
}
