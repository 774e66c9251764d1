package vfs

import (
	"context"
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// Inherit implements FS. It contacts no node and reads no inode, because there can be very many
// files and their clients are waiting.
func (s *System) Inherit(files []File) (settled func(context.Context) error) {
	inos := map[VolumeID][]Ino{}
	for _, f := range files {
		if f.Live() {
			inos[f.Volume] = append(inos[f.Volume], f.Ino)
		}
	}
	mounts := *s.mounts.Load()
	for id, list := range inos {
		if m := mounts[id]; m != nil {
			m.opens.inherit(list)
		}
	}
	return func(ctx context.Context) error {
		var faults []error
		for id, list := range inos {
			m := mounts[id]
			if _, deleted := (*s.deleted.Load())[id]; m == nil && deleted {
				continue // a deleted volume needs no opens
			}
			if m == nil {
				faults = append(faults, fmt.Errorf("vfs: inheriting open files: volume %d was not open on this node at handoff: %w", id, cluster.EAGAIN))
				continue
			}
			faults = append(faults, m.settleInherited(ctx, list))
		}
		return errors.Join(faults...)
	}
}

func (t *openTable) inherit(inos []Ino) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, ino := range inos {
		t.open[ino]++
	}
}

// settleInherited records the opens of the inherited files that are already unlinked, because
// this front-end may have reported earlier that it did not have them open. It has a writer from
// now on, so later unlinks wait for its report.
func (m *mount) settleInherited(ctx context.Context, inos []Ino) error {
	session, err := m.writer.Session(ctx)
	if err != nil {
		return err
	}
	if err := m.syncWithQuorum(ctx); err != nil {
		return err
	}
	mine := make(map[Ino]struct{}, len(inos))
	for _, ino := range inos {
		mine[ino] = struct{}{}
	}
	var gone []Ino
	m.View.Unlinked(func(u volume.Unlinked) bool {
		if _, ok := mine[u.Ino]; ok && !u.Ready && m.opens.has(u.Ino) {
			gone = append(gone, u.Ino)
		}
		return !u.Ready // ready files are listed last
	})
	left, err := m.recordOpens(ctx, session, gone)
	if err == nil && left > 0 {
		err = fmt.Errorf("vfs: inheriting open files of volume %s: %d unlinked files are not recorded yet: %w", m.Name, left, cluster.EAGAIN)
	}
	return err
}
