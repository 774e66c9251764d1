package smallmodel

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// checkSettles stops all faults in a state and repeats the leader's jobs until nothing changes. Every
// set must then be repaired, and each store must have only the blobs of its sets.
func (m *Model) checkSettles(s state) {
	s.strays, s.tasks, s.pulls = [maxStray]uint16{}, [maxTasks]uint32{}, [maxPulls]pull{}
	for i := range s.disks {
		s.disks[i] &= destroyed
	}
	for i := range fronts {
		s.fronts[i].reset(fencedOff)
		m.executeCommand(&s, m.fences[i])
		s.fenced |= 1 << i
	}
	const rounds = 12
	for range rounds {
		before := s
		for i, k := range m.kinds {
			arg := message{}
			for id := cluster.StoreID(1); id <= stores; id++ {
				if k == findOrphans {
					arg.store = id
				}
				m.finish(&s, i, arg)
			}
		}
		if s == before {
			break
		}
	}
	if m.bad == "" {
		m.check(&s)
	}
	m.settled(&s)
}

// finish runs a task to its end.
func (m *Model) finish(s *state, i int, arg message) {
	if arg.store != 0 && s.disks[arg.store-1]&destroyed != 0 {
		return
	}
	x := &stepper{m, s, nil}
	s.tasks[i] = m.resume(resumeKey{fresh: m.message(arg), kind: m.kinds[i], fsm: s.fsm, disks: s.disks}).task
	for s.tasks[i] != 0 {
		if x.waits(i) {
			x.pulls(s)
		} else {
			x.answer(s, i)
		}
	}
}

// pulls advances the first pending pull.
func (x *stepper) pulls(s *state) {
	for j := range s.pulls {
		if s.pulls[j].task != 0 {
			x.resumePull(s, j)
			return
		}
	}
}

// settled checks that no work remains in a state.
func (m *Model) settled(s *state) {
	f := &m.machine.states[s.fsm]
	repairs := slices.Contains(m.kinds, repairSets)
	for _, set := range f.sets {
		if set.State != volume.Writable && repairs {
			m.failf("at rest, set %d is not writable", set.ID)
		}
		for _, id := range set.Members {
			if s.disks[id-1]&destroyed != 0 && repairs && f.used[set.ID] {
				m.failf("at rest, store %d is lost and a member of set %d", id, set.ID)
			}
		}
		if slices.Contains(m.kinds, dropGarbage) && len(f.garbage[set.ID]) > 0 {
			m.failf("at rest, set %d has garbage", set.ID)
		}
	}
	if !slices.Contains(m.kinds, findOrphans) || !slices.Contains(m.kinds, dropGarbage) {
		return
	}
	for i := range s.rows {
		for b, c := range s.rows[i] {
			if c == 0 {
				continue
			}
			set, _ := f.set(f.records[b].Set)
			if f.records[b].ID == 0 || !slices.Contains(set.Members, cluster.StoreID(i+1)) {
				m.failf("at rest, store %d has blob %s, which it is not to have", i+1, m.name(m.blobs[b]))
			}
		}
	}
}
