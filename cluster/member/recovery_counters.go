package member

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/internal/event"
)

// A recovery from a node that was behind rolls every counter back, while the values of the
// lost history survive outside the node:
//
//   - Stores hold blobs named by volume and writer, and marked with a replica set and its epoch.
//   - Clients hold handles with volume, inode and snapshot ids, client ids made of an identity
//     and its epoch, and change attributes, which are log indexes. Seals, jobs, restores and
//     layouts are also named by log index.
//   - A volume's replica can be ahead of group 0 and refer to stores and remotes that it lacks.
//
// The recovery therefore advances all of them by a gap.

// A gap is how many writer ids a recovery skips. The other counters skip in proportion.
// It is random, so that two recoveries from the same state do not arrive at the same values.
type gap uint32

const (
	minGap gap = 1 << 20
	maxGap gap = 1 << 22

	// Identity and remote ids are scarce, and are only allocated by administrators.
	skippedIdentities = 64
	skippedRemotes    = 4
)

func newGap(recovery string) gap {
	return minGap + gap(crc32.ChecksumIEEE([]byte(recovery)))%(maxGap-minGap)
}

func randomGap() gap { return newGap(newUUID()) }

// indexes returns how many log indexes to skip.
func (g gap) indexes() uint64 { return uint64(g) << 20 }

// skipInRegistry returns the commands that advance the counters of group 0.
func (r *Recoverer) skipInRegistry(in *recoveryIntent, v registry.View) (commands []fsm.Body, err error) {
	// These take the next volume ids, so they precede SkipIDs.
	lost, err := r.lostVolumes(v)
	if err != nil {
		return nil, err
	}
	for _, info := range lost {
		commands = append(commands, &registry.CreateVolume{Name: info.Name, Class: info.Class, Voters: info.Voters, Pool: info.Pool})
	}
	if v.Level() >= cluster.Level5 || in.LastRemote > 0 {
		all := v.Remotes()
		known := cluster.RemoteID(len(all))
		for id := known + 1; id <= min(max(known, in.LastRemote)+skippedRemotes, registry.MaxRemotes); id++ {
			commands = append(commands, &registry.PutRemote{ID: id, Version: 1, Name: reservedRemoteName(all, id), Removed: true})
		}
	}
	// A client id has only 20 bits of the epoch.
	return append(commands, &registry.SkipIDs{
		Volumes: uint32(in.Gap >> 12), Identities: skippedIdentities, Epochs: uint32(in.Gap >> 6), LastStore: in.LastStore,
	}), nil
}

// reservedRemoteName returns the name under which a lost remote can be added again.
func reservedRemoteName(all []registry.Remote, id cluster.RemoteID) string {
	name := fmt.Sprintf("recovered-%d", id)
	for slices.ContainsFunc(all, func(r registry.Remote) bool { return r.Name == name && !r.Removed }) {
		name += "-1"
	}
	return name
}

// skipInVolume returns the commands that advance the counters of a volume.
func skipInVolume(g gap, info registry.Volume, v volume.View) (commands []fsm.Body) {
	if !v.Formatted() {
		commands = append(commands, formatCommand(info))
	}
	// Inode numbers stay within 32 bits for old clients. A handle also has a random
	// generation, so it is refused even if the lost history had created more files.
	return append(commands,
		&fsm.SkipWriters{Next: min(fsm.NextWriter(v.Reader)+cluster.WriterID(g), fsm.MaxSkippedWriter)},
		volume.SkipIDs{Inodes: uint32(g << 5), Sets: uint32(g >> 4), Epochs: uint32(g), Snapshots: uint32(g >> 4)})
}

// advance brings a group's state to the end of its log, and then applies the commands of skip
// so that the last one has the index to.Base. To the group's recovery, the result looks like
// an installed snapshot. The commands enter no log and leave only records of released
// formats, so this works at every feature level.
func (r *Recoverer) advance(in *recoveryIntent, m *fsm.Machine, id cluster.GroupID, skip func() ([]fsm.Body, error)) error {
	to := in.Groups[id]
	if applied, _ := m.Applied(); applied >= to.Base {
		return nil
	}
	if err := r.step(fmt.Sprintf("group %d: the counters", id)); err != nil {
		return err
	}
	if err := group.Replay(r.groupDir(id), r.LogStore, m); err != nil {
		return err
	}
	bodies, err := skip()
	if err != nil {
		return err
	}
	entries := make([]cluster.Entry, len(bodies))
	for i, body := range bodies {
		entries[i] = cluster.Entry{Index: to.Base + 1 - uint64(len(bodies)-i), Term: to.Term, Command: in.encode(body)}
	}
	for i, result := range m.Apply(entries) {
		if _, err := fsm.SplitResult(result); err != nil {
			return fmt.Errorf("failed to advance the counters of group %d: %T: %w", id, bodies[i], errors.Join(err, m.Err()))
		}
	}
	// The log is cut next, so the state must not depend on it any longer.
	_, _, err = m.Flush()
	return err
}

// skipLostWriters repairs a volume that this node leads, if an earlier release recovered the
// cluster without advancing its counters. New writers then stop reusing the ids of lost
// ones, and garbage collection deletes the blobs of those.
func (rg *recoveryGuard) skipLostWriters(v *Volume) error {
	if rg.local.get().Recovery == "" || fsm.NextWriter(v.Machine.Reader()) >= cluster.WriterID(minGap) {
		return nil
	}
	return rg.step("skipping the writer ids of a lost history", func(ctx context.Context) error {
		_, err := propose(ctx, v.Group, &fsm.SkipWriters{Next: cluster.WriterID(minGap)})
		if err == nil {
			rg.log.Info("skipped the blob ids that may have been used before the cluster's recovery", event.Repair.Attr(), "volume", v.Name())
		}
		return err
	})
}
