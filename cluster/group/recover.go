package group

import (
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/group/internal/disklog"
)

// A Position describes the progress of a stopped member.
type Position struct {
	Applied  uint64 // the state machine's applied index
	Last     uint64 // the log's last intact index, or Applied if that is higher
	LastTerm uint64
	Term     uint64 // the member's current term
	Command  []byte // the newest command in the log, or nil
	Damage   string // the reason why the log may lack acknowledged entries; "" if it is complete
}

// commandWithin is the number of entries at the end of the log that are searched for
// Position.Command.
const commandWithin = 1000

// StoppedAt returns the position of the stopped member in dir, whose state machine is m.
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

// recoveredTerms is the amount by which a recovery raises the term, so that it exceeds any term
// in which the excluded members could have committed entries.
const recoveredTerms = 1000

// RecoveredTerm returns the term in which a recovery of the member starts.
func (p Position) RecoveredTerm() uint64 { return max(p.Term, p.LastTerm) + recoveredTerms }

// A Recovery makes a stopped member the only member of its group. It keeps the entries beyond
// the known commit index, because a majority may have had them. Once the state machine has
// applied the old log, that log is removed. A joining member therefore receives a snapshot, and
// never a log with the old configuration, whose members could form a majority of their own.
//
// Each step is durable before the next begins, and detects whether it is already done. An
// interrupted recovery can be run again with the same Base and Term.
type Recovery struct {
	Dir     string
	Log     LogStore
	Self    cluster.NodeID
	Machine cluster.StateMachine
	Base    uint64 // Position.Last before the first run
	Term    uint64 // Position.RecoveredTerm before the first run
	// Commands returns the commands to apply after the whole log.
	Commands func() ([][]byte, error)
	// Step, if not nil, is called before each write. An error ends the run.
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

// begin appends a configuration that contains only this member, followed by the commands.
func (r *Recovery) begin(s *stoppedLog, last uint64) error {
	if err := s.replay(r.Machine); err != nil {
		return err
	}
	if last > 0 && last < r.Base {
		// A snapshot was installed, but the log before it was not yet removed.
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

// Replay applies the rest of the log of the stopped member in dir to m. The last entries may
// never have been committed, so m must not become the member's state.
func Replay(dir string, kind LogStore, m cluster.StateMachine) error {
	s, err := openStopped(dir, kind)
	if err != nil {
		return err
	}
	return closing(s, s.replay(m))
}

// replay applies the rest of the intact log to m.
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
