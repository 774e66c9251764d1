package group

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/group/internal/disklog"
)

// A Position is how far a stopped member has come.
type Position struct {
	Applied  uint64 // by the state machine
	Last     uint64 // entry of the log, or Applied if that is beyond it
	LastTerm uint64
	Term     uint64 // the member's present one
	Command  []byte // the newest one in the log; nil if it has none
	Damage   string // why the log may lack entries that the member acknowledged; "" if it has all
}

// commandWithin is how many entries from the log's end Command is looked for.
const commandWithin = 1000

// StoppedAt returns how far the stopped member in folder dir has come, whose
// state is m.
func StoppedAt(dir string, kind LogStore, m cluster.StateMachine) (p Position, err error) {
	s, err := openStopped(dir, kind)
	if err != nil {
		return p, err
	}
	defer func() { err = closing(s, err) }()
	p.Applied, p.LastTerm = m.Applied()
	if p.Term, err = s.GetUint64([]byte(termKey)); err != nil {
		return p, err
	}
	p.Last = p.Applied
	c, err := s.verify(p.Applied)
	if err != nil {
		return p, err
	}
	last := c.intact
	switch loss, err := disklog.ReadLoss(logDir(dir)); {
	case err != nil:
		return p, err
	case c.lost != nil:
		p.Damage = fmt.Sprintf("%v; entries %d to %d are lost", c.lost, max(last, p.Applied)+1, c.last)
	case loss != nil:
		p.Damage = loss.Reason
	case p.Applied > 0 && p.Term == 0:
		p.Damage = "the Raft log is missing"
	}
	first, err := s.FirstIndex()
	if err != nil {
		return p, err
	}
	for i := last; i > 0 && i >= first && i+commandWithin > last; i-- {
		var l raft.Log
		if err := s.GetLog(i, &l); errors.Is(err, errLogCorrupt) {
			break // the state machine has it
		} else if err != nil {
			return p, err
		}
		if i == last && last > p.Applied {
			p.Last, p.LastTerm = last, l.Term
		}
		if l.Type == raft.LogCommand {
			p.Command = l.Data
			break
		}
	}
	return p, nil
}

// recoveredTerms is how far a recovery takes the term on: beyond all that the
// members that were left out will ever have agreed on.
const recoveredTerms = 1000

// RecoveredTerm is the term that a recovery of the member begins.
func (p Position) RecoveredTerm() uint64 { return max(p.Term, p.LastTerm) + recoveredTerms }

// A Recovery makes a stopped member the only one of its group. What is in its
// log beyond what was known to be committed is kept: a majority may have had it.
// The log before the recovery is cut off when the state has it, so that who joins
// gets that state, and never a log with the members of before, a majority of which
// might begin to agree with each other.
//
// Each step is durable before the next one begins, and finds out whether it was
// done: it may be interrupted and run again with the same Base and Term.
type Recovery struct {
	Dir     string
	Log     LogStore
	Self    cluster.NodeID
	Machine cluster.StateMachine
	Base    uint64 // Position.Last before the first run
	Term    uint64 // Position.RecoveredTerm before the first run
	// Commands are applied after all of the log.
	Commands func() ([][]byte, error)
	// Step is called before each write; an error ends the run. nil: nothing.
	Step func(what string) error
}

// Run recovers the member.
func (r *Recovery) Run() (err error) {
	s, err := openStopped(r.Dir, r.Log)
	if err != nil {
		return err
	}
	defer func() { err = closing(s, err) }()
	last, err := r.dropCorrupt(s)
	if err != nil {
		return err
	}
	if last <= r.Base {
		if err := r.begin(s, last); err != nil {
			return err
		}
	}
	if err := s.replay(r.Machine); err != nil {
		return err
	}
	if err := r.step("the state"); err != nil {
		return err
	}
	if _, _, err := r.Machine.Flush(); err != nil {
		return err
	}
	if err := disklog.ClearLoss(logDir(r.Dir)); err != nil {
		return err
	}
	first, err := s.FirstIndex()
	if err != nil || first > r.Base {
		return err
	}
	if err := r.step("the end of the log's old part"); err != nil {
		return err
	}
	return s.cut(first, r.Base)
}

// dropCorrupt truncates the log where it is corrupt and returns its last index.
func (r *Recovery) dropCorrupt(s *stoppedLog) (uint64, error) {
	applied, _ := r.Machine.Applied()
	c, err := s.verify(applied)
	if err != nil || c.intact == c.last {
		return c.last, err
	}
	if err := r.step("the corrupt end of the log"); err != nil {
		return 0, err
	}
	return c.intact, s.discardFrom(r.Dir, c.intact+1, "a recovery removed corrupt entries")
}

func (r *Recovery) step(what string) error {
	if r.Step == nil {
		return nil
	}
	return r.Step(what)
}

// begin appends the configuration with this member alone, and the commands.
func (r *Recovery) begin(s *stoppedLog, last uint64) error {
	if err := s.replay(r.Machine); err != nil {
		return err
	}
	if last > 0 && last < r.Base {
		// A snapshot was installed, and the log before it was to go.
		first, err := s.FirstIndex()
		if err != nil {
			return err
		}
		if err := r.step("the log before the state"); err != nil {
			return err
		}
		if err := s.cut(first, last); err != nil {
			return err
		}
	}
	if err := r.step("the term"); err != nil {
		return err
	}
	if err := s.SetUint64([]byte(termKey), r.Term); err != nil {
		return err
	}
	logs := []*raft.Log{{
		Index: r.Base + 1, Term: r.Term, Type: raft.LogConfiguration,
		Data: raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{
			{Suffrage: raft.Voter, ID: raft.ServerID(r.Self), Address: raft.ServerAddress(r.Self)},
		}}),
	}}
	commands, err := r.Commands()
	if err != nil {
		return err
	}
	for _, cmd := range commands {
		l := &raft.Log{Index: logs[len(logs)-1].Index + 1, Term: r.Term, Type: raft.LogCommand}
		l.Data, l.Extensions = seal(cmd)
		logs = append(logs, l)
	}
	if err := r.step("the log"); err != nil {
		return err
	}
	return s.StoreLogs(logs)
}

// Replay brings the state m to the end of the log of the stopped member in folder
// dir. What is at the end may never have been committed: m must not become the
// member's state.
func Replay(dir string, kind LogStore, m cluster.StateMachine) error {
	s, err := openStopped(dir, kind)
	if err != nil {
		return err
	}
	return closing(s, s.replay(m))
}

// replay brings a state to the end of the log.
func (s *stoppedLog) replay(m cluster.StateMachine) error {
	applied, _ := m.Applied()
	first, err := s.FirstIndex()
	if err != nil {
		return err
	}
	c, err := s.verify(applied)
	last := c.intact
	if err != nil || last <= applied {
		return err
	}
	if first > applied+1 {
		return fmt.Errorf("the log begins at %d, and the state ends at %d: entries are missing", first, applied)
	}
	for i := applied + 1; i <= last; i++ {
		var l raft.Log
		if err := s.GetLog(i, &l); err != nil {
			return err
		}
		switch l.Type {
		case raft.LogCommand:
			m.Apply([]cluster.Entry{{Index: l.Index, Term: l.Term, Command: l.Data}})
			if stoppable, ok := m.(interface{ Err() error }); ok && stoppable.Err() != nil {
				return stoppable.Err()
			}
		case raft.LogConfiguration:
			m.StoreConfiguration(l.Index, l.Term, l.Data)
		}
	}
	return nil
}
