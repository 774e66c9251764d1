package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/event"
)

// keeper does a running node's part in the recoveries of volumes. Each step compares the node's
// files with registry.Recovery, so it does not matter when the node learns of a recovery, or how
// often it is interrupted:
//
//  1. It shelves a replica whose generation has ended.
//  2. It offers its kept replicas to group 0.
//  3. If it has the newest replica of an orphan, it proposes to continue from that one.
//  4. If its replica was chosen, it recovers that and puts it in place. The other nodes start empty.
//  5. When the hold has ended, it discards the replicas that were not used. A volume purge deletes them.
//
// Only the reconcile loop uses it.
type keeper struct {
	*env
	replicas *replicas
	local    *nodeFile
	groups   *groupSet
	health   *health

	kept     map[cluster.VolumeID][]registry.KeptReplica // the contents of the shelf; nil if unknown
	prepared map[cluster.VolumeID]uint64                 // the generation for which prepare has finished
	purged   map[cluster.VolumeID]bool                   // the volumes for which purge has finished
}

// keeperCache is the number of bytes in the cache of a replica that the keeper opens.
const keeperCache = 32 << 20

func recoveriesByVolume(r registry.View) map[cluster.VolumeID]registry.Recovery {
	all := map[cluster.VolumeID]registry.Recovery{}
	for _, rec := range r.Recoveries() {
		all[rec.Volume] = rec
	}
	return all
}

func (kp *keeper) shelf() shelf {
	now := func() time.Time { return time.Unix(0, int64(kp.Now())) }
	r := Recoverer{Self: kp.cfg.Self, Dir: kp.cfg.Dir, LogStore: kp.cfg.LogStore, CacheBytes: keeperCache, Now: now}
	return r.shelf(kp.local.get().Cluster)
}

// changeShelf returns the shelf for a change of its contents.
func (kp *keeper) changeShelf() shelf {
	kp.kept = nil
	return kp.shelf()
}

// allKept returns the kept replicas of each volume. The caller must not modify them.
func (kp *keeper) allKept() (_ map[cluster.VolumeID][]registry.KeptReplica, err error) {
	if kp.kept == nil {
		if err := kp.shelf().convert(); err != nil {
			return nil, err
		}
		kp.kept, err = kp.shelf().list()
	}
	return kp.kept, err
}

// keptOf is allKept for one volume.
func (kp *keeper) keptOf(id cluster.VolumeID) ([]registry.KeptReplica, error) {
	kept, err := kp.allKept()
	return kept[id], err
}

// findUnknown reports the kept replicas of volumes whose creation the recovered group 0 has missed.
// No step applies to them, so their files would be absent without notice.
func (kp *keeper) findUnknown(r registry.View) {
	kept, _ := kp.allKept() // offer reports the error
	unknown := slices.DeleteFunc(slices.Sorted(maps.Keys(kept)), func(id cluster.VolumeID) bool {
		_, known := r.Volume(id)
		return known
	})
	if len(unknown) > 0 {
		kp.kept = nil // the next pass notices if they are gone
	}
	kp.health.unknownVolumes.Store(&unknown)
}

// prepare takes steps 1 and 4 for a volume that is not running. The volume must not be opened after an error.
func (kp *keeper) prepare(r registry.View, info registry.Volume, rec registry.Recovery) error {
	if rec.Generation == 0 {
		return kp.finishAdoption(r, info)
	}
	if kp.prepared[info.ID] == rec.Generation {
		return nil
	}
	if err := kp.enterGeneration(info, rec.Generation); err != nil {
		return err
	}
	if rec.Source.Node == kp.cfg.Self && kp.lacksReplica(info.ID) {
		kept, err := kp.keptOf(info.ID)
		if err == nil && slices.ContainsFunc(kept, rec.Source.Same) {
			err = kp.restore(info, rec.Source, rec.Generation, gap(rec.Gap))
		}
		if err != nil {
			return err
		}
	}
	if kp.prepared == nil {
		kp.prepared = map[cluster.VolumeID]uint64{}
	}
	kp.prepared[info.ID] = rec.Generation
	kp.groups.wakeReconciler() // for the offer
	return nil
}

func (kp *keeper) lacksReplica(id cluster.VolumeID) bool {
	_, err := os.Stat(kp.groupDir(id))
	return errors.Is(err, fs.ErrNotExist)
}

// enterGeneration shelves a replica of an earlier generation.
func (kp *keeper) enterGeneration(info registry.Volume, generation uint64) error {
	have, err := readGeneration(kp.cfg.Dir, info.ID)
	if err != nil || have == generation {
		return err
	}
	if have > generation && !kp.lacksReplica(info.ID) {
		return cluster.EAGAIN.Errorf("this node's copy of group 0 lacks the last recovery of volume %s", info.Title())
	}
	zero, err := kp.groups.group0()
	if err != nil {
		return err
	}
	// After a restart, the node must not see the earlier generation as the current one.
	if _, _, err := zero.machine.Flush(); err != nil {
		return err
	}
	if err := kp.replicas.ledger.Forget(info.ID); err != nil {
		return err
	}
	if err := kp.changeShelf().keep(kp.cfg.Dir, info.ID); err != nil {
		return fmt.Errorf("failed to set aside the replica from before a recovery: %w", err)
	}
	return writeGeneration(kp.cfg.Dir, info.ID, generation)
}

func (kp *keeper) restore(info registry.Volume, k registry.KeptReplica, generation uint64, g gap) error {
	if err := kp.changeShelf().restore(info, k, generation, g); err != nil {
		return fmt.Errorf("failed to recover the kept replica: %w", err)
	}
	kp.log.Warn("a volume continues from the replica that this node has kept", event.Repair.Attr(), "volume", info.Name, "term", k.Term, "index", k.Index)
	return nil
}

// offer takes steps 2, 3 and 5.
func (kp *keeper) offer(r registry.View, info registry.Volume, rec registry.Recovery) error {
	kept, err := kp.keptOf(info.ID)
	if err != nil || len(kept) == 0 && !rec.Held {
		return err
	}
	if kp.prepared[info.ID] != rec.Generation {
		return nil
	}
	if rec.Generation == 0 && kp.hasAdopted(info) && kp.lacksReplica(info.ID) {
		return nil // finishAdoption has yet to finish
	}
	// A recovery that compared no replicas has left these behind. Their blobs may be long gone.
	// The record is read again, because rec may be older than info.
	leftovers := !info.Orphaned() && r.Recovery(info.ID).Generation == 0
	listed := kp.own(rec.Kept)
	for _, k := range slices.SortedFunc(slices.Values(kept), registry.KeptReplica.Compare) {
		dismissed := slices.ContainsFunc(listed, func(x registry.KeptReplica) bool { return x.Dismissed && x.Same(k) })
		if leftovers || !rec.Held && (dismissed || !rec.Differs(k)) {
			if v, err := kp.groups.Volume(info.ID); err == nil && v.Group.Applied() == 0 {
				return nil // the source may still be lost before this node has its replacement
			}
			return kp.changeShelf().discard(info.ID, k)
		}
	}
	at := registry.VolumeStep{ID: info.ID, Step: info.Move.Step}
	if slices.Contains(rec.Awaited, kp.cfg.Self) || !slices.EqualFunc(listed, kp.own(rec.KeptAfter(kp.cfg.Self, kept)), registry.KeptReplica.Same) {
		return kp.propose("offering a kept replica", &registry.OfferReplicas{VolumeStep: at, Node: kp.cfg.Self, Replicas: kept})
	}
	if !info.Orphaned() {
		return nil
	}
	if source, ok := chooseSource(r, info, rec); ok && source.Node == kp.cfg.Self {
		return kp.propose("continuing a volume", &registry.ContinueVolume{VolumeStep: at, Source: source, Gap: uint32(randomGap())})
	}
	return nil
}

// purge deletes the kept and unused replicas of a purged volume.
func (kp *keeper) purge(id cluster.VolumeID) error {
	if kp.purged[id] {
		return nil
	}
	kept, err := kp.keptOf(id)
	if err != nil {
		return err
	}
	// Each leaves the shelf first, where a crash must not leave a part of a replica.
	for _, k := range kept {
		if err := kp.changeShelf().discard(id, k); err != nil {
			return err
		}
	}
	if err := os.RemoveAll(unusedDir(kp.cfg.Dir, id)); err != nil {
		return err
	}
	if kp.purged == nil {
		kp.purged = map[cluster.VolumeID]bool{}
	}
	kp.purged[id] = true
	return nil
}

// own returns this node's replicas in a list.
func (kp *keeper) own(list []registry.KeptReplica) []registry.KeptReplica {
	return slices.DeleteFunc(slices.Clone(list), func(k registry.KeptReplica) bool { return k.Node != kp.cfg.Self })
}

// propose commits a command of a recovery. If the volume has changed, the next pass sees how.
func (kp *keeper) propose(what string, command fsm.Body) error {
	err := kp.step(what, func(ctx context.Context) error {
		_, err := kp.groups.propose0(ctx, command)
		return err
	})
	if errors.Is(err, cluster.ECONFLICT) {
		return nil
	}
	return kp.health.explainByGroup0(err)
}

// chooseSource returns the replica from which an orphan continues without the administrator: the
// newest one that is on offer. It waits for the running nodes that had one. It also waits for the
// volume's own pool, unless the replica is known to be complete, because a replica in another pool
// has probably missed a move.
func chooseSource(r registry.View, info registry.Volume, rec registry.Recovery) (source registry.KeptReplica, ok bool) {
	offers := slices.DeleteFunc(rec.Newer(), func(k registry.KeptReplica) bool {
		node, _ := r.Node(k.Node)
		return node.State == registry.NodeRemoved
	})
	if len(offers) == 0 || len(awaitedNodes(r, rec)) > 0 {
		return source, false
	}
	source = offers[0]
	own := slices.IndexFunc(offers, func(k registry.KeptReplica) bool { return r.NodePool(k.Node) == info.Pool })
	if own >= 0 && offers[own].Compare(source) == 0 {
		source = offers[own]
	}
	_, proven := rec.Unheard(source)
	return source, own >= 0 || proven
}

// awaitedNodes returns the running nodes that have yet to offer their replica.
func awaitedNodes(r registry.View, rec registry.Recovery) []cluster.NodeID {
	return slices.DeleteFunc(slices.Clone(rec.Awaited), func(id cluster.NodeID) bool {
		node, _ := r.Node(id)
		return node.State != registry.NodeUp
	})
}

func (kp *keeper) hasAdopted(info registry.Volume) bool {
	incarnation, err := parseUUID(kp.local.get().Incarnation)
	return err == nil && info.Adopter == incarnation
}

// finishAdoption takes step 4 for a volume that this node adopted below feature level 7, where group 0
// accepted the first replica that the volume's own pool offered.
func (kp *keeper) finishAdoption(r registry.View, info registry.Volume) error {
	if info.Orphaned() || !kp.hasAdopted(info) || info.Pool != r.NodePool(kp.cfg.Self) || !kp.lacksReplica(info.ID) {
		return nil
	}
	kept, err := kp.keptOf(info.ID)
	if err != nil || len(kept) == 0 {
		return err
	}
	newest := slices.MaxFunc(kept, registry.KeptReplica.Compare)
	for _, k := range kept {
		if !k.Same(newest) {
			err = cmp.Or(err, kp.changeShelf().discard(info.ID, k))
		}
	}
	if err != nil {
		return err
	}
	return kp.restore(info, newest, 0, randomGap())
}
