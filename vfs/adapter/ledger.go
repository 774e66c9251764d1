package adapter

import (
	"context"
	"errors"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/repair"
)

// Ledger implements repair.Ledger for one volume.
type Ledger struct {
	Group  cluster.GroupID
	View   func() volume.View
	Commit func(context.Context, fsm.Body) error
	Look   func() ([]repair.Store, bool)
	Reader placement.Reader
}

// Disks implements repair.Ledger.
func (l Ledger) Disks() []repair.Store {
	if stores, ok := l.Look(); ok {
		return stores
	}
	return nil
}

// Probe implements repair.Ledger.
func (l Ledger) Probe(ctx context.Context, b repair.Blob, code cluster.Code, from []cluster.StoreID) error {
	buf := bufpool.Get(int(b.Len))
	defer buf.Release()
	err := l.Reader.Fill(ctx, l.Group, placement.Coded{Blob: b.ID, Len: b.Len, Code: code, Members: from}, 0, buf.B)
	switch {
	case errors.Is(err, cluster.EIO), errors.Is(err, cluster.EINVAL): // EINVAL: a copy is too short
		return cluster.ECORRUPT.Errorf("%v", err)
	case err == nil && checksum.Sum(buf.B) != b.CRC:
		return cluster.ECORRUPT.Errorf("blob %v does not match its checksum", b.ID)
	}
	return err
}

// IsStranded implements repair.Ledger.
func (l Ledger) IsStranded(id cluster.BlobID) bool {
	b, ok := l.View().StoredBlob(id)
	return ok && b.Stranded
}

// Stranded implements repair.Ledger.
func (l Ledger) Stranded(after cluster.BlobID, n int) (list []repair.Stranded) {
	view := l.View()
	view.StrandedBlobs(after, func(id cluster.BlobID) bool {
		b, set, stored := view.Home(id)
		record, stranded := view.Stranding(&b)
		if !stored || !stranded {
			return true // it has changed meanwhile
		}
		x := repair.Stranded{ID: id, Len: b.Len, CRC: b.CRC, Set: RepairSet(set, true), Former: record.Members, Fate: repair.FateStranded}
		if record.Lost {
			x.Fate = repair.FateLost
		}
		list = append(list, x)
		return len(list) < n
	})
	return list
}

// Judge implements repair.Ledger.
func (l Ledger) Judge(ctx context.Context, verdicts []repair.Verdict) error {
	for batch := range slices.Chunk(verdicts, volume.MaxVerdicts) {
		var c volume.JudgeBlobs
		for _, v := range batch {
			c.Verdicts = append(c.Verdicts, volume.Verdict{Blob: v.Blob, Set: v.Set, Epoch: v.Epoch, Fate: volume.Fate(v.Fate)})
		}
		if err := l.Commit(ctx, c); err != nil {
			return err
		}
	}
	return nil
}
