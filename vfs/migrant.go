package vfs

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// MigrantFS is the part of FS for volumes that arrive from another pool with their clients' opens and
// locks. Those belong to migrants (see volume.MigrantID) until the clients claim them.
type MigrantFS interface {
	// MovedVolumes returns the mounted volumes that may have migrants.
	MovedVolumes() []VolumeID
	// FormerIDs returns the ids that a migrant had in the earlier pools of a volume. It is cheap, and
	// can include ids of a migrant that has been released. The result must not be modified.
	FormerIDs(r *Request, id VolumeID, migrant uint64) ([]uint64, error)
	// ClaimStates atomically gives some of a migrant's states of f to a client, with the locks of
	// their lock-owners. It can be repeated.
	ClaimStates(r *Request, f File, migrant, client uint64, states []StateID) error
}

// MigrantID is volume.MigrantID.
func MigrantID(hash uint64) uint64 { return volume.MigrantID(hash) }

// A migrantCache holds a volume's list of migrants, which grows only during a move.
type migrantCache struct {
	moveStep atomic.Uint32 // the latest Mount.MoveStep
	list     atomic.Pointer[migrantList]
}

type migrantList struct {
	moveStep uint32
	former   map[uint64][]uint64
}

// MovedVolumes implements MigrantFS.
func (s *System) MovedVolumes() (ids []VolumeID) {
	for id, m := range *s.mounts.Load() {
		if m.migrants.moveStep.Load() > 0 {
			ids = append(ids, id)
		}
	}
	return ids
}

// FormerIDs implements MigrantFS.
func (s *System) FormerIDs(r *Request, id VolumeID, migrant uint64) ([]uint64, error) {
	m, err := s.mount(File{Volume: id})
	if errors.Is(err, cluster.ESTALE) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	step := m.migrants.moveStep.Load()
	if step == 0 {
		return nil, nil
	}
	list := m.migrants.list.Load()
	if list == nil || list.moveStep != step {
		// The request's own read index may be older than the step.
		if err := m.replica.syncWithQuorum(r.ctx); err != nil {
			return nil, err
		}
		list = &migrantList{moveStep: step, former: m.View.Migrants()}
		m.migrants.list.Store(list)
	}
	return list.former[migrant], nil
}

// ClaimStates implements MigrantFS.
func (s *System) ClaimStates(r *Request, f File, migrant, client uint64, states []StateID) error {
	m, _, err := s.regularMount(r, f)
	if err != nil || !f.Live() {
		return err
	}
	_, err = m.proposer.propose(r, volume.ClaimStates{Ino: f.Ino, Migrant: migrant, Client: client, States: states})
	return err
}

// delistMigrant takes a client off the volume's list if it is a migrant with state there. That must
// precede its release, which can take several commands: a claim between them would get a lock state
// whose locks are gone.
func (m *mount) delistMigrant(r *Request, client uint64) error {
	if !volume.IsMigrant(client) || !m.View.HasClient(client) {
		return nil
	}
	for part := range slices.Chunk(m.View.MigrantEntries(client), volume.MaxMigrants) {
		if _, err := m.proposer.propose(r, volume.ListMigrants{Remove: part}); err != nil {
			return err
		}
	}
	return nil
}
