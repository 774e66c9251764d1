package smallmodel

import (
	"fmt"
	"hash/maphash"
	"strings"
)

// A Violation is a state that breaks a rule, with the shortest path to it.
type Violation struct {
	Text  string
	Steps []string // each step and the resulting state
}

// Error implements error.
func (v *Violation) Error() string {
	return fmt.Sprintf("%s, after %d steps:\n%s", v.Text, len(v.Steps), strings.Join(v.Steps, "\n"))
}

// Counts holds the statistics of a search.
type Counts struct {
	States   int  // distinct states
	Steps    int  // transitions between states
	Depth    int  // greatest distance of a state from the initial one
	Machine  int  // states of the state machine
	Commands int  // commands that the state machine executed
	Tasks    int  // states of tasks
	Whole    bool // every reachable state was visited
}

// String returns the counts as a line of text.
func (c Counts) String() string {
	return fmt.Sprintf("%d states, %d steps, depth %d; the state machine has %d states and has executed %d commands, the tasks have %d; all: %v",
		c.States, c.Steps, c.Depth, c.Machine, c.Commands, c.Tasks, c.Whole)
}

// A key is a state's digest. States with equal keys are treated as equal. With ten million
// states, the probability of any collision is below 10^-24.
type key [2]uint64

var seeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

// A visit records how a state was first reached.
type visit struct {
	from uint32
	nth  uint16 // which of that state's steps was taken
}

// Search visits the reachable states breadth first. It stops when one violates a rule, in which
// case the error is a *Violation, or when the number of visited states reaches most.
func Search(cfg Config, most int) (c Counts, err error) {
	m := newModel(cfg)
	defer m.machine.end()
	defer func() { c.Machine, c.Commands, c.Tasks = len(m.machine.states), m.machine.ran, len(m.tasks)-1 }()
	first := m.first()
	seen := map[key]struct{}{m.key(&first): {}}
	visits := []visit{{}}
	level, next := []state{first}, []state(nil)
	base := 0 // number of level[0]
	for ; len(level) > 0; c.Depth++ {
		next = nil
		for i := range level {
			nth := uint16(0)
			m.next(&level[i], func(s *state, _ func() string) {
				if err != nil {
					return
				}
				nth++
				c.Steps++
				k := m.key(s)
				if _, ok := seen[k]; ok && m.bad == "" {
					return
				}
				if m.bad == "" {
					m.check(s)
				}
				if m.bad == "" && m.cfg.Rest > 0 && len(visits)%m.cfg.Rest == 0 {
					m.checkSettles(*s)
				}
				seen[k] = struct{}{}
				visits = append(visits, visit{uint32(base + i), nth - 1})
				next = append(next, *s)
				if m.bad != "" {
					err = m.violation(m.bad, visits)
				}
			})
			if c.States = len(visits); err != nil || c.States >= most {
				return c, err
			}
		}
		base += len(level)
		level = next
	}
	c.Whole = true
	return c, nil
}

func (m *Model) key(s *state) key {
	var buf [128]byte
	b := s.append(buf[:0])
	return key{maphash.Bytes(seeds[0], b), maphash.Bytes(seeds[1], b)}
}

// violation traces the path to the last visit, and replays its steps to describe them.
func (m *Model) violation(text string, visits []visit) error {
	var path []uint16
	for at := uint32(len(visits) - 1); at != 0; at = visits[at].from {
		path = append(path, visits[at].nth)
	}
	v := &Violation{Text: text}
	s := m.first()
	for len(path) > 0 {
		want, nth := path[len(path)-1], uint16(0)
		path = path[:len(path)-1]
		var to state
		m.next(&s, func(next *state, what func() string) {
			if nth == want {
				to = *next
				v.Steps = append(v.Steps, what()+"\n\t"+m.describe(next))
			}
			nth++
		})
		s = to
	}
	return v
}
