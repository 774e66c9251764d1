package failover

import (
	"context"
	"encoding/json"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/vfs"
)

// After a recovery, a client that has not followed a moved volume reclaims its state in that volume at the old pool, and
// Linux then gives the files up. Their locks stay in force, because the programs may still rely on them. Only the old
// pool sees that reclaim, and only the new pool knows whether the file is locked, so the old pool tells the new one.

const (
	// msgMisdirected carries a misdirectedReclaim in JSON. Never change the value.
	msgMisdirected = "a reclaim in a moved volume"
	// misdirectedTimeout limits the wait for one node.
	misdirectedTimeout = time.Second
)

type misdirectedReclaim struct {
	Volume  cluster.VolumeID `json:"volume"`
	Ino     cluster.Ino      `json:"ino"`
	Migrant uint64           `json:"migrant"`
}

// reportMisdirected implements nfs4.Config.ReclaimMisdirected. If the new pool cannot be told, the event names the inode.
func (f *FrontEnd) reportMisdirected(ctx context.Context, file vfs.File, migrant uint64) {
	r, err := f.cfg.Member.Registry()
	if err != nil {
		return // the node is stopping
	}
	info, _ := r.Volume(file.Volume)
	body, _ := json.Marshal(misdirectedReclaim{file.Volume, file.Ino, migrant}) // this type always encodes
	for _, node := range r.Nodes() {
		serves := node.Pool == info.Pool && node.Roles.Has(registry.RoleNFS) && node.State == registry.NodeUp
		if serves && f.tellMisdirected(ctx, node.ID, body) {
			return
		}
	}
	f.cfg.LostLocks.PossiblyStranded(r, info.Name, file.Ino, migrant)
}

// tellMisdirected reports whether a node has taken the message. The clients' other reclaims wait for the answers,
// so all messages of a grace period together get only a quarter of a lease.
func (f *FrontEnd) tellMisdirected(ctx context.Context, node cluster.NodeID, body []byte) bool {
	if time.Duration(f.grace.spentTelling.Load()) > f.nfs4.Lease/4 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, misdirectedTimeout)
	defer cancel()
	began := time.Now()
	err := f.cfg.Member.Tell(ctx, node, member.Message{Kind: msgMisdirected, Body: body})
	f.grace.spentTelling.Add(int64(time.Since(began)))
	return err == nil
}

func (f *FrontEnd) receiveMisdirected(ctx context.Context, m *member.Message) error {
	var q misdirectedReclaim
	if err := json.Unmarshal(m.Body, &q); err != nil {
		return cluster.EINVAL.Errorf("malformed %q message", m.Kind)
	}
	r, err := f.cfg.Member.Registry()
	if err != nil {
		return err
	}
	v, err := f.cfg.Member.Volume(q.Volume)
	if err != nil {
		return err
	}
	if err := v.Sync(ctx); err != nil {
		return err
	}
	if err := f.detachLocks(ctx, v, q); err != nil {
		return err
	}
	f.cfg.LostLocks.Stranded(r, v, q.Ino, q.Migrant)
	return nil
}

// detachLocks deletes the lock states of a file that a client has given up, and keeps their locks. Linux has one open-owner
// for each user, so another program would otherwise take the locks over with its OPEN, and release them with its CLOSE.
func (f *FrontEnd) detachLocks(ctx context.Context, v *member.Volume, q misdirectedReclaim) error {
	var states []vfs.StateID
	v.View().States(q.Ino, func(s *volume.State) bool {
		if s.Client == q.Migrant && s.Kind == volume.StateLock {
			states = append(states, s.Other)
		}
		return true
	})
	a, _ := v.View().Inode(q.Ino)
	file := vfs.File{Volume: q.Volume, Ino: q.Ino, Gen: a.Gen}
	for _, id := range states {
		if err := f.fs.DropState(vfs.NewRequest(ctx, vfs.Cred{}), file, id, true); err != nil {
			return err
		}
	}
	return nil
}
