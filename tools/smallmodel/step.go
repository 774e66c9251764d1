package smallmodel

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/segment"
)

// A stepper takes every step that a state allows, one after the other.
type stepper struct {
	*Model
	from *state
	emit func(next *state, what func() string)
}

// step starts a step, and returns a copy of the state for it to modify.
func (x *stepper) step() state {
	x.bad = ""
	return *x.from
}

// next calls emit for every successor of s. During each call, m.bad holds the step's violation,
// if any.
func (m *Model) next(s *state, emit func(next *state, what func() string)) {
	x := &stepper{m, s, emit}
	for i := range s.fronts {
		x.front(i)
	}
	for i := range m.kinds {
		x.task(i)
	}
	for i := range s.pulls {
		x.pull(i)
	}
	for i := range s.strays {
		x.arrive(i)
	}
	x.fence()
	x.health()
}

// stray leaves a message in flight if the budget allows it, and reports whether it did.
func (x *stepper) stray(s *state, q message) bool {
	if s.budget.Stray == 0 || s.budget.Faults == 0 {
		return false
	}
	s.budget.Stray--
	s.budget.Faults--
	s.strays[0] = x.message(q)
	slices.Sort(s.strays[:])
	return true
}

// arrive delivers a delayed message.
func (x *stepper) arrive(i int) {
	id := x.from.strays[i]
	if id == 0 || i > 0 && x.from.strays[i-1] == id {
		return
	}
	q := &x.messages[id]
	s := x.step()
	s.strays[i] = 0
	slices.Sort(s.strays[:])
	if q.kind == sendPull {
		if !x.beginPull(&s, q, 0) {
			return
		}
	} else if x.beyond(q) {
		return
	} else {
		x.execute(&s, q)
	}
	x.emit(&s, func() string { return "late: " + x.describeMessage(q) })
}

// beyond reports whether a message could advance a set beyond Config.MaxEpoch.
func (x *stepper) beyond(q *message) bool {
	if q.kind != sendCommand {
		return false
	}
	for _, set := range x.machine.states[x.from.fsm].sets {
		if set.Epoch >= x.cfg.MaxEpoch {
			if env, _, err := fsm.ParseCommand([]byte(q.cmd)); err != nil || env.Kind == volume.KindPutReplicaSet {
				return true
			}
		}
	}
	return false
}

// front takes the steps of a front-end: those of vfs and datastore/placement.
func (x *stepper) front(i int) {
	f := &x.from.fronts[i]
	if f.phase == fencedOff {
		return
	}
	if uint32(f.low) > x.machine.states[x.from.fsm].lowWater[i] && f.low > 1 {
		x.mark(i)
	}
	switch {
	case f.phase == idle && f.done < x.cfg.Writes[i] && f.next <= x.cfg.IDs[i]:
		x.begin(i)
	case f.phase == putting:
		x.putMore(i)
	case f.phase == committing:
		x.commit(i)
	}
}

// mark reports the front-end's low-water mark in a separate command, because a real front-end
// may have several in flight.
func (x *stepper) mark(i int) {
	s := x.step()
	f := &s.fronts[i]
	f.marks++
	_, err := split(x.executeCommand(&s, x.command(i, f, true)))
	if err == cluster.EFENCED {
		f.reset(fencedOff)
	}
	x.emit(&s, func() string {
		return fmt.Sprintf("front-end %c says that its blobs below %d are final: %v", 'a'+i, f.low, err)
	})
}

// begin chooses a set for a blob.
func (x *stepper) begin(i int) {
	for _, set := range x.machine.states[x.from.fsm].sets {
		if set.State != volume.Writable && x.cfg.Break&BreakChoose == 0 {
			continue
		}
		s := x.step()
		f := &s.fronts[i]
		f.phase, f.set, f.epoch = putting, uint8(set.ID), uint8(set.Epoch)
		for _, id := range set.Members {
			f.members |= 1 << (id - 1)
		}
		if x.cfg.Break&BreakNewID != 0 && f.next > 1 {
			f.variant = 1 // reuse the previous id
		} else {
			f.next++
		}
		f.blob = x.number(cluster.MakeBlobID(cluster.WriterID(i+1), uint32(f.next-1)))
		x.emit(&s, func() string {
			return fmt.Sprintf("front-end %c begins to put %s to set %d of epoch %d", 'a'+i, x.name(x.blobs[f.blob-1]), f.set, f.epoch)
		})
	}
}

// finish makes the front-end's blob final.
func (f *front) finish() { f.low = f.next }

// reset enters phase p and clears the fields that are irrelevant between writes.
func (f *front) reset(p phase) {
	f.phase, f.blob, f.set, f.epoch, f.members, f.have, f.variant = p, 0, 0, 0, 0, 0, 0
}

func (x *stepper) putMore(i int) {
	f := &x.from.fronts[i]
	for n := range stores {
		if f.members&^f.have>>n&1 == 0 {
			continue
		}
		q := message{kind: sendPut, store: cluster.StoreID(n + 1), copy: newCopy(segment.Meta{Set: cluster.ReplicaSetID(f.set), Epoch: uint32(f.epoch)}, f.variant)}
		q.blobs[0] = f.blob
		s := x.step()
		if x.execute(&s, &q) == done(true) {
			x.has(&s, i, n)
			x.emit(&s, func() string { return fmt.Sprintf("front-end %c: %s", 'a'+i, x.describeMessage(&q)) })
			if d := s; x.stray(&d, q) {
				x.emit(&d, func() string {
					return fmt.Sprintf("front-end %c: %s; it will arrive a second time", 'a'+i, x.describeMessage(&q))
				})
			}
		}
		// Without a reply, the front-end can only try another set.
		s = x.step()
		if x.stray(&s, q) {
			s.fronts[i].finish()
			s.fronts[i].reset(idle)
			x.emit(&s, func() string {
				return fmt.Sprintf("front-end %c gives its blob up; late: %s", 'a'+i, x.describeMessage(&q))
			})
		}
	}
	s := x.step()
	s.fronts[i].finish()
	s.fronts[i].reset(idle)
	x.emit(&s, func() string { return fmt.Sprintf("front-end %c gives its blob up", 'a'+i) })
}

// has notes that a member has the blob. When all have it, it is committed.
func (x *stepper) has(s *state, i, n int) {
	f := &s.fronts[i]
	f.have |= 1 << n
	if f.have != f.members && x.cfg.Break&BreakCopies == 0 {
		return
	}
	f.phase, f.members, f.have = committing, 0, 0
	if x.cfg.Break&BreakFinish != 0 {
		f.finish()
	}
	f.seq++
	f.sentLow = f.low
	if x.cfg.Break&BreakAck != 0 {
		x.ack(s, i)
	}
}

func (x *stepper) ack(s *state, i int) {
	op := uint8(i)*4 + s.fronts[i].done
	if s.executed>>op&1 == 0 {
		x.failf("operation %d is acknowledged and was not executed", op)
	}
	s.acked |= 1 << op
}

func (x *stepper) commit(i int) {
	s := x.step()
	c := x.command(i, &s.fronts[i], false)
	q := message{kind: sendCommand, cmd: c, front: uint8(i + 1)}
	_, err := split(x.executeCommand(&s, c))
	f := &s.fronts[i]
	switch err {
	case nil:
		x.ack(&s, i)
		f.done++
		f.finish()
		f.reset(idle)
	case cluster.EFENCED:
		f.reset(fencedOff)
	case cluster.ERETRY:
		f.finish()
		f.reset(idle)
	default:
		x.failf("a commit is answered with %v", err)
	}
	what := func() string { return fmt.Sprintf("front-end %c: %s: %v", 'a'+i, x.describeMessage(&q), err) }
	x.emit(&s, what)
	if d := s; x.stray(&d, q) {
		x.emit(&d, func() string { return what() + "; it will be executed again" })
	}
	s = x.step()
	if x.stray(&s, q) {
		if x.cfg.Break&BreakSequence != 0 {
			s.fronts[i].seq++
		}
		x.emit(&s, func() string { return fmt.Sprintf("front-end %c sends its commit again; late: the first one", 'a'+i) })
	}
}

// fence fences a front-end, whether or not it is alive.
func (x *stepper) fence() {
	for i := range fronts {
		if x.from.budget.Fence == 0 || x.from.fenced>>i&1 != 0 {
			continue
		}
		s := x.step()
		s.budget.Fence--
		if x.cfg.Break&BreakFence == 0 {
			x.executeCommand(&s, x.fences[i])
		}
		s.fenced |= 1 << i
		x.emit(&s, func() string { return fmt.Sprintf("the writer of front-end %c is fenced", 'a'+i) })
	}
}

// health takes the steps of stores that fail, are cut off and come back.
func (x *stepper) health() {
	b := &x.from.budget
	for i, d := range x.from.disks {
		if d&destroyed != 0 {
			continue
		}
		set := func(disk uint8, what string, take ...*uint8) {
			s := x.step()
			s.disks[i] = disk
			s.budget = x.from.budget
			for _, t := range take {
				switch t {
				case &b.Away:
					s.budget.Away--
				case &b.Destroy:
					s.budget.Destroy--
				case &b.Drain:
					s.budget.Drain--
				case &b.Faults:
					s.budget.Faults--
				}
			}
			if disk&destroyed != 0 {
				s.rows[i] = row{}
				for j := range s.pulls {
					if t := s.pulls[j].task; t != 0 && int(x.tasks[t].arg.store) == i+1 {
						s.endPull(j)
					}
				}
			}
			x.emit(&s, func() string { return fmt.Sprintf("store %d %s", i+1, what) })
		}
		switch {
		case d&away == 0 && b.Away > 0 && b.Faults > 0:
			set(d|away, "can't be reached", &b.Away, &b.Faults)
		case d&away != 0:
			set(d&^(away|forgotten), "is back")
			if d&forgotten == 0 {
				set(d|forgotten, "is not counted on any more")
			}
		}
		if b.Destroy > 0 && b.Faults > 0 {
			set(destroyed, "is lost for good", &b.Destroy, &b.Faults)
		}
		if b.Drain > 0 {
			set(d^draining, map[bool]string{true: "is to be emptied", false: "is not to be emptied any more"}[d&draining == 0], &b.Drain)
		}
	}
}

// task takes the steps of a job on the leader, or on a node that believes it is the leader.
func (x *stepper) task(i int) {
	id := x.from.tasks[i]
	if id == 0 {
		x.start(i)
		return
	}
	t := x.tasks[id]
	s := x.step()
	s.abandon(i)
	x.emit(&s, func() string { return fmt.Sprintf("%v is broken off", t.kind) })
	if x.waits(i) {
		return // it is waiting for a pull
	}
	late := t.ask.kind == sendCommand || t.ask.kind == sendDelete || t.ask.kind == sendDeleteMoved || t.ask.kind == sendPull
	if d := s; late && x.stray(&d, t.ask) {
		x.emit(&d, func() string { return fmt.Sprintf("%v is broken off; late: %s", t.kind, x.describeMessage(&t.ask)) })
	}
	if x.beyond(&t.ask) {
		return
	}
	s = x.step()
	if !x.answer(&s, i) {
		return
	}
	what := func() string { return fmt.Sprintf("%v: %s", t.kind, x.describeMessage(&t.ask)) }
	x.emit(&s, what)
	if d := s; late && x.stray(&d, t.ask) {
		x.emit(&d, func() string { return what() + "; it will arrive a second time" })
	}
}

// start starts a task. If its first request is read-only, that is part of the same step, because
// the task has observed nothing before it.
func (x *stepper) start(i int) {
	args := []uint16{0}
	if x.kinds[i] == findOrphans {
		args = args[:0]
		for n := range stores {
			if x.from.disks[n]&(destroyed|away) == 0 {
				args = append(args, x.message(message{store: cluster.StoreID(n + 1)}))
			}
		}
	}
	for _, arg := range args {
		s := x.step()
		r := x.resume(resumeKey{fresh: arg, kind: x.kinds[i], fsm: s.fsm, disks: s.disks})
		if r.task == 0 {
			continue // there is nothing to do
		}
		s.tasks[i] = r.task
		if k := x.tasks[r.task].ask.kind; k == askSync || k == askList {
			if x.answer(&s, i); s.tasks[i] == 0 {
				continue
			}
		}
		x.emit(&s, func() string { return fmt.Sprintf("%v begins (%s)", x.kinds[i], x.describeMessage(&x.messages[arg])) })
	}
}

// waits reports whether a task waits for a pull.
func (x *stepper) waits(i int) bool {
	return slices.ContainsFunc(x.from.pulls[:], func(p pull) bool { return p.task != 0 && int(p.owner) == i+1 })
}

// abandon ends a task. The pulls that it started continue.
func (s *state) abandon(i int) {
	s.tasks[i] = 0
	for j := range s.pulls {
		if int(s.pulls[j].owner) == i+1 {
			s.pulls[j].owner = 0
		}
	}
	s.sortPulls()
}

func (s *state) sortPulls() {
	if a, b := &s.pulls[0], &s.pulls[1]; a.task < b.task || a.task == b.task && a.owner < b.owner {
		*a, *b = *b, *a
	}
}

// answer executes a task's request and resumes the task.
func (x *stepper) answer(s *state, i int) bool {
	q := &x.tasks[s.tasks[i]].ask
	switch {
	case q.kind == sendPull:
		return x.beginPull(s, q, uint8(i+1))
	case q.store != 0 && s.disks[q.store-1]&away != 0:
		x.resumeTask(s, i, done(false))
	default:
		x.resumeTask(s, i, x.execute(s, q))
	}
	return true
}

func (x *stepper) resumeTask(s *state, i int, answer any) {
	r := x.resume(resumeKey{task: s.tasks[i], replies: answer, fsm: s.fsm, disks: s.disks})
	s.tasks[i] = r.task
}

// beginPull delivers a pull request. It returns false if no pull slot is free.
func (x *stepper) beginPull(s *state, q *message, owner uint8) bool {
	if owner != 0 && s.disks[q.store-1]&(away|destroyed) != 0 {
		x.resumeTask(s, int(owner)-1, pullFailed)
		return true
	}
	if s.disks[q.store-1]&destroyed != 0 {
		return true
	}
	j := slices.IndexFunc(s.pulls[:], func(p pull) bool { return p.task == 0 })
	if j < 0 {
		return false
	}
	b := int(q.blobs[0]) - 1
	var own row
	own[b] = s.rows[q.store-1][b]
	s.pulls[j].owner = owner
	x.pulled(s, j, q, x.resume(resumeKey{fresh: x.message(*q), kind: pullBlob, row: own}))
	return true
}

// pulled applies the result of resuming a pull.
func (x *stepper) pulled(s *state, j int, q *message, r resumed) {
	s.pulls[j].task = r.task
	if r.task == 0 {
		b := int(q.blobs[0]) - 1
		s.rows[q.store-1][b] = r.row[b]
		owner := s.pulls[j].owner
		s.pulls[j] = pull{}
		if owner != 0 {
			x.resumeTask(s, int(owner)-1, r.result)
		}
	}
	s.sortPulls()
}

// endPull ends a pull whose node has crashed.
func (s *state) endPull(j int) {
	owner := s.pulls[j].owner
	s.pulls[j] = pull{}
	if owner != 0 {
		s.tasks[owner-1] = 0
	}
	s.sortPulls()
}

// pull takes the steps of a pull.
func (x *stepper) pull(j int) {
	p := x.from.pulls[j]
	if p.task == 0 {
		return
	}
	t := x.tasks[p.task]
	if p.owner == 0 {
		s := x.step()
		s.endPull(j)
		x.emit(&s, func() string { return fmt.Sprintf("the node of store %d is started anew", t.arg.store) })
	}
	s := x.step()
	x.resumePull(&s, j)
	x.emit(&s, func() string {
		return fmt.Sprintf("store %d pulls %s from store %d", t.arg.store, x.name(x.blobs[t.arg.blobs[0]-1]), t.ask.store)
	})
}

// resumePull resumes a pull with the reply of the source store.
func (x *stepper) resumePull(s *state, j int) {
	t := x.tasks[s.pulls[j].task]
	b := int(t.arg.blobs[0]) - 1
	var own, theirs row
	own[b], theirs[b] = s.rows[t.arg.store-1][b], s.rows[t.ask.store-1][b]
	answer := any(listed(theirs))
	if s.disks[t.ask.store-1]&destroyed != 0 {
		answer = done(false)
	}
	x.pulled(s, j, &t.arg, x.resume(resumeKey{task: s.pulls[j].task, replies: answer, row: own}))
}

// dropMoved runs datastore/blob to delete copies from a store that is no longer a member of
// their set.
func (m *Model) dropMoved(s *state, q *message) any {
	now := s.rows[q.store-1]
	before := now
	server := blob.NewServer(nil)
	server.Add(q.store, &ownStore{m: m, row: &now, listed: m.cfg.Break&BreakMoved != 0, moved: q.row})
	var infos []segment.Info
	for i, c := range q.row {
		if c != 0 {
			infos = append(infos, segment.Info{Key: cluster.BlobKey{Group: theGroup, Blob: m.blobs[i]}, Meta: c.meta(), Len: blobLen, CRC: sumOf(m.blobs[i], c.variant())})
		}
	}
	if _, err := blob.NewClient(nil, server).DeleteMoved(context.Background(), "", q.store, theGroup, infos); err != nil {
		return done(false)
	}
	f := &m.machine.states[s.fsm]
	for b := range now {
		if now[b] == before[b] || f.records[b].ID == 0 {
			continue
		}
		if set, _ := f.set(f.records[b].Set); slices.Contains(set.Members, q.store) {
			m.missf("store %d deletes its copy of blob %s, and is a member of its set", q.store, m.name(m.blobs[b]))
		}
	}
	s.rows[q.store-1] = now
	return done(true)
}

// describeMessage formats a message for a trace.
func (m *Model) describeMessage(q *message) string {
	names := func() (s string) {
		for _, b := range q.blobs {
			if b != 0 {
				s += " " + m.name(m.blobs[b-1])
			}
		}
		return s
	}
	switch q.kind {
	case sendPut:
		return fmt.Sprintf("put%s of epoch %d to store %d", names(), q.copy.meta().Epoch, q.store)
	case sendDelete:
		return fmt.Sprintf("delete%s from store %d", names(), q.store)
	case sendDeleteMoved:
		var s strings.Builder
		for b, c := range q.row {
			if c != 0 {
				s.WriteString(fmt.Sprintf(" %s of epoch %d", m.name(m.blobs[b]), c.meta().Epoch))
			}
		}
		return fmt.Sprintf("delete%s from store %d, which was moved", s.String(), q.store)
	case sendPull:
		return fmt.Sprintf("pull%s to store %d for epoch %d", names(), q.store, q.copy.meta().Epoch)
	case sendCommand:
		if c, ok := m.commits[q.cmd]; ok {
			return fmt.Sprintf("commit of %s on set %d of epoch %d", m.name(m.blobs[c.blob-1]), c.set, c.epoch)
		}
		env, body, _ := fsm.ParseCommand([]byte(q.cmd))
		for k, c := range m.sets {
			if c == q.cmd {
				return "put set " + k
			}
		}
		return fmt.Sprintf("command %d %x", env.Kind, body)
	case askList:
		return fmt.Sprintf("list of store %d", q.store)
	case askHas:
		return fmt.Sprintf("has store %d%s?", q.store, names())
	case askSync:
		return "read index"
	}
	if q.store != 0 {
		return fmt.Sprintf("store %d", q.store)
	}
	return "-"
}
