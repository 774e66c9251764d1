package nfs4

import (
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// adopt restores the write delegations of the clients that were taken over, from the records
// stored with the files. Until then their stateids get DELAY. Tick retries after a failure.
func (p *Program) adopt(ctx context.Context) {
	clients := p.state.Unadopted()
	if len(clients) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, adoptWait)
	defer cancel()
	for _, c := range clients {
		r := vfs.NewRequest(ctx, vfs.Cred{})
		var files []vfs.File
		var states []vfs.State
		err := p.fs.ClientStates(r, c.ID, func(f vfs.File, s vfs.State) bool {
			if s.Kind == vfs.StateDelegation {
				files, states = append(files, f), append(states, s)
			}
			return true
		})
		for i, f := range files {
			if err != nil {
				break
			}
			switch err = p.fs.Open(r, f); {
			case err == nil && !p.state.Adopt(c, f, &states[i]):
				p.fs.Close(f)
			case errno(err) == cluster.ESTALE:
				err = nil
			}
		}
		if err != nil {
			p.log.Warn("failed to load a client's delegations; will retry", "client", c.Owner, "err", err)
			return
		}
		c.Adopted()
	}
}

// adoptWait limits how long adopt waits for the volumes' Raft groups.
const adoptWait = 2 * time.Second

// A droppedState identifies a record that must be deleted.
type droppedState struct {
	file  vfs.File
	other vfs.StateID
}

// dropRecord deletes the record of a write delegation that has ended. The record blocks other
// clients, so a failed deletion is queued for dropLater.
func (p *Program) dropRecord(ctx context.Context, d *state.Delegation) {
	if d.Write() {
		p.dropOne(ctx, droppedState{d.File(), d.Stateid().Other})
	}
}

func (p *Program) dropOne(ctx context.Context, s droppedState) {
	err := p.fs.DropState(vfs.NewRequest(ctx, vfs.Cred{}), s.file, s.other, true)
	if err == nil || errno(err) == cluster.ESTALE {
		return
	}
	p.log.Debug("failed to delete delegation record; will retry", "inode", s.file.Ino, "err", err)
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Contains(p.undropped, s) {
		p.undropped = append(p.undropped, s)
	}
}

// releaseDelegation deletes the record of a delegation that has ended, and closes its file. It does not wait for the volume.
func (p *Program) releaseDelegation(ctx context.Context, d *state.Delegation) {
	if !d.Write() {
		p.fs.Close(d.File())
		return
	}
	p.releases.Add(d.File().Volume, d, func() {
		p.dropRecord(ctx, d)
		p.fs.Close(d.File())
	})
}

// dropLater retries the deletions that have failed. It does not wait for them.
func (p *Program) dropLater(ctx context.Context) {
	p.mu.Lock()
	list := p.undropped
	p.undropped = nil
	p.mu.Unlock()
	for _, s := range list {
		p.drops.Add(s.file.Volume, s, func() { p.dropOne(ctx, s) })
	}
}
