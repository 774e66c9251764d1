package member

import (
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// dropBatch is the number of states in one DropStates.
const dropBatch = 1024

// hasGrace reports whether group 0 has begun a registry.Grace for the recovery.
func (in *recoveryIntent) hasGrace() bool { return in.Generation > 0 || in.Sources != nil }

// dropLockState returns the commands that drop the locks, opens and delegations of a recovered volume,
// because their clients may have released them since. Each lock leaves a note (see volume.NoteClient).
//
// The NFSv4 opens of files without a name stay, and keep those files until the grace period has ended. So do the plain
// opens of locked files, which entitle their clients to a reclaim whatever the files' permissions are now.
func dropLockState(v volume.View) (commands []fsm.Body) {
	var refs []volume.StateRef
	for client, ok := v.AnyClient(); ok; client, ok = v.NextClient(client + 1) {
		if client == volume.NoteClient {
			continue
		}
		locked := map[cluster.Ino]bool{}
		v.LocksOf(client, func(l *volume.LockInfo) bool {
			locked[l.Ino] = true
			return true
		})
		v.ClientStates(client, func(ino cluster.Ino, s *volume.State) bool {
			a, _ := v.Inode(ino)
			needed := a.Nlink == 0 || locked[ino] && s.Deny == 0
			if !needed || s.Kind != volume.StateOpen || cluster.IsNLMClient(client) {
				refs = append(refs, volume.StateRef{Ino: ino, Other: s.Other})
			}
			return true
		})
	}
	for l, note := range v.LocksWithNotes {
		file := volume.FileStates{Ino: l.Ino, States: []volume.State{note}}
		commands = append(commands, volume.PutStates{Files: []volume.FileStates{file}})
		commands = append(commands, volume.Unlock{Ino: l.Ino, Owner: l.Owner, Start: l.Start, End: l.End})
	}
	for part := range slices.Chunk(refs, dropBatch) {
		commands = append(commands, volume.DropStates{Refs: part})
	}
	return commands
}

// EndGrace ends the grace period of a pool, unless another has begun since the one with that index.
func (n *Node) EndGrace(ctx context.Context, pool string, index uint64) error {
	_, err := n.groups.propose0(ctx, &registry.UpdateGrace{Pool: pool, End: index})
	return err
}

// PutLockHost lists a host as one that knows of the grace period with an index.
func (n *Node) PutLockHost(ctx context.Context, h registry.LockHost, index uint64) error {
	_, err := n.groups.propose0(ctx, &registry.UpdateGrace{Host: h, Knows: index})
	return err
}
