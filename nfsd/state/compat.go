package state

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// This file keeps the exported names with which release 0.4 began a roll call. They act as if none were ever needed.

// SetClosesLate returns false.
//
// Deprecated: A late close needs no change of the client's record.
func (m *Manager) SetClosesLate(*Client) bool { return false }

// ClosesLate returns false.
//
// Deprecated: Use Change.Late.
func (c *Client) ClosesLate() bool { return false }

// DoubtedClients returns nil.
//
// Deprecated: Every recorded open counts as open.
func (m *Manager) DoubtedClients() []*Client { return nil }

// Doubtful returns false.
//
// Deprecated: Every recorded open counts as open.
func (m *Manager) Doubtful(*Client, *vfs.State) bool { return false }

// SetWanted has no effect.
//
// Deprecated: No roll call begins any more.
func (c *Client) SetWanted(bool) {}

// Wanted returns false.
//
// Deprecated: No roll call begins any more.
func (c *Client) Wanted() bool { return false }

// RecallClient recalls nothing, and returns false.
//
// Deprecated: No roll call begins any more.
func (m *Manager) RecallClient(*Client, cluster.Time) bool { return false }

// BeginDeny returns true.
//
// Deprecated: No roll call begins any more.
func (m *Manager) BeginDeny(*Client) bool { return true }

// EndDeny has no effect.
//
// Deprecated: No roll call begins any more.
func (m *Manager) EndDeny(*Client) {}

// Denials returns 0.
//
// Deprecated: No roll call begins any more.
func (m *Manager) Denials(*Client) int { return 0 }

// Summon refuses, and returns false.
//
// Deprecated: No roll call begins any more.
func (m *Manager) Summon(*Client, int) bool { return false }

// Succeeds returns false.
//
// Deprecated: No roll call begins any more.
func (m *Manager) Succeeds(_, _ uint64) bool { return false }

// HasYetToFollow reports whether c may have state in an absent volume, and has not been told of the move.
//
// Deprecated: It knows only of the moves that this front-end has seen.
func (c *Client) HasYetToFollow(absent func(vfs.VolumeID) bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, n := range c.notices {
		if n.left > 0 && absent(id) {
			return true
		}
	}
	return false
}
