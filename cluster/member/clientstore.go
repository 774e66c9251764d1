package member

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// A ClientStore stores the client records of an identity in one epoch. It implements
// vfs.ClientStore.
type ClientStore struct {
	groups *groupSet
	id     cluster.IdentityID
	epoch  uint32
}

// ClientStore returns the store of an identity's client records, for the front-end
// that serves it in that epoch.
func (n *Node) ClientStore(id cluster.IdentityID, epoch uint32) *ClientStore {
	return &ClientStore{groups: n.groups, id: id, epoch: epoch}
}

// Load returns all current records. It returns EFENCED if the epoch has passed.
func (s *ClientStore) Load(ctx context.Context) ([]cluster.ClientRecord, error) {
	r, err := s.groups.RegistryAt(ctx)
	if err != nil {
		return nil, err
	}
	if i, ok := r.Identity(s.id); !ok || i.Epoch != s.epoch {
		return nil, cluster.EFENCED.Errorf("identity %d has been reassigned", s.id)
	}
	// No other node writes these records in this epoch.
	return r.Clients(s.id), nil
}

// Put durably stores a record, and atomically deletes that of the client replaces, unless that
// is 0. It returns EFENCED if the epoch has passed, EINVAL if the record is empty or longer than
// registry.MaxClientRecord, and ENOSPC if there are too many records.
func (s *ClientStore) Put(ctx context.Context, id uint64, record []byte, replaces uint64) error {
	if len(record) > registry.MaxClientRecord {
		return cluster.EINVAL.Errorf("client record of %d bytes exceeds the limit of %d", len(record), registry.MaxClientRecord)
	}
	_, err := s.groups.propose0(ctx, &registry.PutClient{Identity: s.id, Epoch: s.epoch, ID: id, Record: record, Replaces: replaces})
	return err
}

// Delete deletes a client's record, if it exists. It returns EFENCED if the epoch has passed.
func (s *ClientStore) Delete(ctx context.Context, id uint64) error {
	_, err := s.groups.propose0(ctx, &registry.DeleteClient{Identity: s.id, Epoch: s.epoch, ID: id})
	return err
}
