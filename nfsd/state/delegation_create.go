package state

import (
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// The stateid of a write delegation has flags above its share access.
const (
	// flagCreated marks a delegation that was recorded by the command that created its file. As
	// with KindCreate, the MAC omits the file.
	flagCreated = 0x04
	// flagTimes marks a delegation whose holder keeps the file's access and modification times
	// (RFC 9754 §5). Every node can see that in the delegation's record.
	flagTimes = 0x08
)

func hasDelegationFlag(o vfs.StateID, flag byte) bool {
	return Kind(o[0]>>4) == KindDelegation && otherAccess(o)&proto.ShareAccessWrite != 0 && o[0]&flag != 0
}

// CreatedOther is NewOther for the write delegation of a file that is about to be created. times
// delegates the file's times too.
func (m *Manager) CreatedOther(c *Client, access uint32, times bool, salt []byte) vfs.StateID {
	tag := byte(KindDelegation)<<4 | flagCreated | byte(access&proto.ShareAccessBoth)
	if times {
		tag |= flagTimes
	}
	// The salt also stands for the owner, because the nonce alone is too short to tell a client's
	// delegations apart.
	return m.newOther(c, tag, salt, vfs.File{}, salt)
}

// PlanDelegation returns the state to record with a new file, under a stateid from CreatedOther.
// It returns nil if c may get no more delegations. Once the state is recorded, the caller must
// Offer and Grant the delegation, or delete the record.
func (m *Manager) PlanDelegation(c *Client, other vfs.StateID, uid uint32, scope vfs.File) *vfs.State {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !m.mayOffer(c) {
		return nil
	}
	return new(c.delegationRecord(other, uid, 0, scope))
}

// DelegatesTimes reports whether s records a delegation that includes the file's times.
func DelegatesTimes(s *vfs.State) bool {
	return s.Kind == vfs.StateDelegation && hasDelegationFlag(s.Other, flagTimes)
}

// Times reports whether the holder keeps the file's access and modification times.
func (d *Delegation) Times() bool { return hasDelegationFlag(d.other, flagTimes) }

// UID returns the user who opened the file.
func (d *Delegation) UID() uint32 { return d.uid }

// SingleCache reports whether the holder can have the file in only one cache: it has created the
// file, and has not been sent its handle again. It is false after a failover.
func (d *Delegation) SingleCache() bool { return d.single.Load() }

// SentHandle notes that c has looked f up, perhaps for a cache that does not know of its delegation.
func (m *Manager) SentHandle(c *Client, f vfs.File) {
	for _, d := range m.delegations.of(f) {
		if d.client == c {
			d.single.Store(false)
		}
	}
}
