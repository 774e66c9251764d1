package group

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster/group/internal/disklog"
)

// A member that has lost acknowledged entries could help elect a leader that
// lacks them. It therefore records the loss on disk, and neither votes nor
// campaigns until a leader has sent it the entries again. A torn last write is no
// loss: it was never acknowledged.

func logDir(dir string) string { return filepath.Join(dir, "log") }

// CatchingUp reports whether the member abstains from elections because it lost
// log entries, and how it lost them.
func (g *Group) CatchingUp() (reason string, ok bool) {
	if loss := g.votes.loss.Load(); loss != nil {
		return loss.Reason, true
	}
	return "", false
}

// AbstainIfEmpty makes the stopped member in dir abstain from elections until it has
// caught up, unless its log has entries.
func AbstainIfEmpty(dir string, kind LogStore, reason string) (err error) {
	s, err := openStopped(dir, kind)
	if err != nil {
		return err
	}
	defer func() { err = closing(s, err) }()
	if s.first.Load() > 0 {
		return nil
	}
	return s.discardFrom(dir, 0, reason)
}

// discardFrom records a loss and then removes the entries from an index on.
func (s *logStore) discardFrom(dir string, from uint64, reason string) error {
	last, err := s.LastIndex()
	if err != nil {
		return err
	}
	if err := disklog.RecordLoss(logDir(dir), disklog.Loss{Reason: reason, Index: last, Term: s.lastTerm()}); err != nil || last == 0 {
		return err
	}
	return s.cut(from, last)
}

// lastTerm returns the term of the last entry on disk, or 0 if it is unknown.
func (s *logStore) lastTerm() uint64 {
	disk := s.diskLog
	if s.monitor != nil {
		disk = s.monitor.diskLog
	}
	if w, ok := disk.(*disklog.WAL); ok {
		return w.LastTerm()
	}
	var l raft.Log
	if last, err := disk.LastIndex(); err != nil || disk.GetLog(last, &l) != nil {
		return 0
	}
	return l.Term
}

// A logCheck is the result of verifying the entries that a state machine has not applied.
type logCheck struct {
	intact  uint64   // the log is usable up to this index; 0 if not at all
	last    uint64   // last index of the log
	lost    error    // the error of the first corrupt entry that is not applied
	members []Member // in the latest readable configuration; nil if there is none
}

// verify reads the entries after index applied. Corruption of earlier entries
// loses nothing, but Raft must be able to read the entry that ends the log.
func (s *logStore) verify(applied uint64) (c logCheck, err error) {
	if c.last, err = s.LastIndex(); err != nil || c.last == 0 {
		return c, err
	}
	for i := max(min(applied, c.last), s.first.Load()); i <= c.last; i++ {
		var l raft.Log
		err := s.read(i, &l)
		if err == nil && l.Type == raft.LogConfiguration {
			if c.members, err = DecodeMembers(i, l.Data); err != nil {
				err = fmt.Errorf("%w: %w", errLogCorrupt, err)
			}
		}
		switch {
		case err != nil && !errors.Is(err, errLogCorrupt) && !errors.Is(err, raft.ErrLogNotFound):
			return c, err
		case c.lost != nil:
		case err == nil:
			c.intact = i
		case i > applied:
			c.lost = err
		}
	}
	return c, nil
}

// repair truncates a corrupt log at start and returns the recorded loss, or nil. A sole voter
// has no peer to catch up from, so its log is left unchanged and the operator must decide.
func (s *logStore) repair(cfg *Config, applied uint64) (*disklog.Loss, error) {
	c, err := s.verify(applied)
	if err != nil {
		return nil, err
	}
	from := max(c.intact+1, s.first.Load())
	if c.lost != nil {
		if c.members == nil {
			if c.members, err = DecodeMembers(cfg.Machine.Configuration()); err != nil {
				return nil, err
			}
		}
		voters := slices.DeleteFunc(c.members, func(m Member) bool { return !m.Voter })
		if len(voters) == 1 && voters[0].ID == cfg.Self {
			return nil, fmt.Errorf("%w; no other voter has entries %d to %d: restore node.data and the disks from a backup, or run `hawser cluster recover` to continue without them",
				c.lost, max(from, applied+1), c.last)
		}
		err = s.discardFrom(cfg.Dir, from, c.lost.Error())
	} else if c.intact < c.last {
		err = s.cut(from, c.last)
	}
	if err != nil {
		return nil, err
	}
	return disklog.ReadLoss(logDir(cfg.Dir))
}

// catchUpAfterLosses runs catchUp at the start, and whenever a leader reports a loss.
func (g *Group) catchUpAfterLosses() {
	for {
		g.catchUp()
		select {
		case <-g.trans.lost:
		case <-g.ctx.Done():
			return
		}
	}
}

// catchUp waits until the member has regained the entries that it lost, and then lets it vote
// again.
func (g *Group) catchUp() {
	loss := g.votes.loss.Load()
	if loss == nil {
		return
	}
	if loss.Index == 0 && g.raft.LastIndex() == 0 {
		g.cfg.Logger.Info("the Raft log is empty; this node does not vote until it has caught up from a leader", "reason", loss.Reason)
	} else {
		g.cfg.Logger.Warn("Raft log entries were lost; this node does not vote until it has caught up from a leader. "+
			"If the other voters can never form a quorum, run `hawser cluster recover`", "reason", loss.Reason)
	}
	for attempt := 0; !g.caughtUp(loss) || disklog.ClearLoss(logDir(g.cfg.Dir)) != nil; attempt++ {
		if g.pause(g.ctx, g.lead.Load(), attempt) != nil {
			return
		}
	}
	g.votes.loss.Store(nil)
	g.cfg.Logger.Info("caught up with the leader; this node votes again", "index", g.Applied())
}

// caughtUp waits until the member has all committed entries. It returns false
// while a leader may still count lost acknowledgements of uncommitted ones.
func (g *Group) caughtUp(loss *disklog.Loss) bool {
	if g.raft.CurrentTerm() <= loss.Term && g.raft.LastIndex() < loss.Index {
		return false
	}
	index, err := g.ReadIndex(g.ctx)
	return err == nil && g.WaitApplied(g.ctx, index) == nil && g.awaitLeadersLog()
}

// awaitLeadersLog waits until every entry that the leader has now is committed on this member. It
// returns false if the term ends first. A read index omits the entries with which a term begins.
// Without those, the member could elect a candidate that lacks the commands which they committed.
func (g *Group) awaitLeadersLog() bool {
	term := g.raft.CurrentTerm()
	if g.serves(term) {
		return true
	}
	last, err := g.askLeader([]byte{wholeLog})
	if err != nil {
		return false
	}
	for attempt := 0; g.raft.AppliedIndex() < last; attempt++ {
		if g.raft.CurrentTerm() != term || g.pause(g.ctx, g.lead.Load(), attempt) != nil {
			return false
		}
	}
	return g.logEndsInCurrentTerm() // a leader of an earlier release has replied with a read index
}

// logEndsInCurrentTerm reports whether the last entry, which Raft compares with a candidate's,
// belongs to the current term.
func (g *Group) logEndsInCurrentTerm() bool {
	s := g.raft.Stats()
	return s["last_log_term"] == s["term"] || s["last_snapshot_term"] == s["term"]
}
