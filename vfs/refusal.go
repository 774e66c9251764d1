package vfs

import (
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/mutation"
)

// A command that fails changes nothing, so a linearizable read can give its answer without a commit.
// The read takes one snapshot after the request's read index, and runs the command on it.
//
// Such an answer is not stored. That is safe only if no other copy of the request has taken effect,
// or still can:
//
//   - A copy that has executed left its result in the same batch as its changes. The snapshot has
//     both or neither, so the request is never refused because of its own changes.
//   - A copy at an earlier front-end may still be on its way to the log. The request is then a replay,
//     and goes through the log too, where the first copy to arrive decides for both.
//   - A copy at this front-end gets the same reply from the session's slot or the reply cache.
//   - A copy at a later front-end means that the client has not received this answer. That copy is
//     then the only one to execute, and its answer is the only one that the client sees.

// refusal returns the error of a command that cannot succeed, or nil if the command must be proposed.
func (c *call) refusal(b fsm.Body) error {
	m := c.m
	begun := c.replay || c.origin.Step > 0
	if begun && mutation.RefusalOnce.Holds() {
		return nil
	}
	likely, err := c.likelyRefused(b)
	if !likely {
		return err
	}
	if mutation.RefusalCurrent.Holds() {
		if err := m.replica.strict(c.r); err != nil {
			return err
		}
	}
	snapshot := m.Machine.Snapshot()
	if snapshot == nil {
		return nil
	}
	defer snapshot.Close()
	if _, stored := fsm.LoadResult(snapshot, &c.origin); stored && mutation.RefusalOnce.Holds() {
		return nil
	}
	return volume.View{Reader: snapshot}.Refusal(b, m.cfg.Now())
}

// likelyRefused reports whether a command fails on the local replica, without a question to the leader.
// A client often uses a name that it has just changed, so a failure counts only once the replica has
// this front-end's own changes.
func (c *call) likelyRefused(b fsm.Body) (bool, error) {
	m := c.m
	lagged := m.Group.Applied() < m.replica.own.Load()
	refused := m.View.Refusal(b, m.cfg.Now()) != nil
	if !refused || !lagged {
		return refused, nil
	}
	if err := m.replica.settleOwn(c.r); err != nil {
		return false, err
	}
	return m.View.Refusal(b, m.cfg.Now()) != nil, nil
}
