package sim

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// This file has what Config.Full adds: finite stores, bad blocks that can destroy a blob, closed sets and
// stranded blobs. Its oracles are these:
//
//   - Repair never deletes a blob's last good copy (checkSpare), and does not call a blob lost that a former
//     member has (ledger.Judge). In the end, each blob with a good copy is readable (unrepaired).
//   - Whatever fits is repaired (unrepaired).
//   - A move takes the clients' last space only for endangered data or a dead store (checkRoom).

const (
	fullStores = 9
	coldFiles  = 24
	// copySize is the most space that a copy takes, with its header. Stores count every copy as that large.
	copySize = maxBlob + segment.Align
	// The watermarks, and the fill up to which every repair must go, in percent.
	clientMark, repairMark, ordinaryMark = 92, 96, 90
	// unfinishedMark replaces ordinaryMark on a node that has no room for all the data that it lacks (repairWork,
	// repairRoom). Repair then leaves the clients room for an eighth more data below clientMark.
	unfinishedMark = 81
)

// fillStores writes files that never change, and then sizes the stores so that they are up to 90% full.
func (w *World) fillStores(t *task) {
	c := &client{w: w, at: w.nodes[0]}
	t.sleep(2 * time.Second) // the planner creates the sets
	for i := range coldFiles {
		ino, _ := c.make(t, fmt.Sprint("cold", i))
		fe := c.at.fe
		if err := fe.commitAlone(&write{writeCall: w.newWrite(ino, 0, maxFile), session: fe.session(t), task: t}); err != nil {
			w.failf("filling the stores: %v", err)
		}
	}
	fill := 90 - 10*w.rng.Uint64N(4)
	for _, s := range w.stores {
		s.foreign = (50 + w.rng.Uint64N(200)) * copySize
		s.capacity = s.used() * 100 / (fill - w.rng.Uint64N(5))
	}
}

// trickle is a client that writes too little to fill the stores by itself.
func (c *client) trickle(t *task) {
	c.create(t)
	for !c.w.settling {
		t.sleep(c.w.between(10*time.Millisecond, 400*time.Millisecond))
		c.writeOnce(t)
		c.anyFile(t, func(t *task, fe *frontEnd, ino cluster.Ino) error { return fe.read(t, ino) })
	}
	c.w.clientsDone++
}

// index returns the store's copies as its index lists them, which knows nothing of bad blocks.
func (s *store) index() disk {
	if s.w.cfg.Full {
		return s.disk.(*damagedDisk).disk
	}
	return s.disk
}

func (s *store) used() uint64 {
	return s.foreign + uint64(len(s.index().(*modelDisk).keys))*copySize
}

// fits reports whether more bytes keep the store within a percentage of its capacity.
func (s *store) fits(more, percent uint64) bool {
	return s.capacity == 0 || s.used()+more <= s.capacity*percent/100
}

// measure adds the store's space to its description for the planner.
func (s *store) measure(d *repair.Store) {
	if s.capacity == 0 {
		return
	}
	used := min(s.used(), s.capacity)
	d.Capacity, d.Fill, d.Measured = s.capacity, uint8(100*used/s.capacity), true
	d.NoRoom, d.Full = !s.fits(0, clientMark), !s.fits(0, repairMark)
	d.Space = repair.Space{
		Free: s.capacity - used, Stored: used,
		ClientFloor: s.capacity - s.capacity*clientMark/100, RepairFloor: s.capacity - s.capacity*repairMark/100,
	}
	d.Removed, d.GivenUp = s.lost, s.lost
}

// noteSurplus tells the planner how much data of the lost and draining stores no longer has to move,
// because it has been repaired or is unreadable (cmd/hawser/internal/jobs: storeTracker.update).
func (w *World) noteSurplus(in *repair.Input) {
	lost := func(id cluster.StoreID) bool { return in.Stores[id-1].Lost }
	needed := map[cluster.StoreID]uint64{}
	for _, set := range in.Sets {
		if len(slices.DeleteFunc(slices.Clone(set.Members), lost)) == 0 {
			continue
		}
		for _, id := range set.Members {
			needed[id] += set.Bytes + set.Blobs*segment.Align
		}
	}
	for i := range in.Stores {
		if d := &in.Stores[i]; d.Measured && (d.Lost || d.Draining) {
			d.Space.Surplus = int64(d.Space.Stored) - int64(w.store(d.ID).foreign+needed[d.ID])
		}
	}
}

// diskBytes returns the space that the blobs of a set take on each member.
func (n *node) diskBytes(set cluster.ReplicaSetID) (size uint64) {
	for _, b := range adapter.RepairView(n.view).Blobs(set, 0, 1<<20) {
		size += uint64(b.Len) + segment.Align
	}
	return size
}

// admit reports whether a planned move may start. The planner does not know the size of an uncounted set,
// so a repair.Runner reads its blobs first, and refuses a move that would not leave KeepFree bytes.
// After such a refusal, admit has the set counted for the next plan.
func (n *node) admit(m *repair.Move) bool {
	var to repair.Store
	n.w.store(m.To).measure(&to)
	fits := to.Space.Free >= m.KeepFree+n.diskBytes(m.Set.ID)
	if m.Set.Counted || !to.Measured || fits {
		return true
	}
	_, _ = n.command(context.Background(), volume.CountSets{Sets: []cluster.ReplicaSetID{m.Set.ID}}) // the next step tries again
	return false
}

// checkRoom checks a planned move against the blobs of its set and the target's space.
func (n *node) checkRoom(m *repair.Move) {
	size := n.diskBytes(m.Set.ID)
	w := n.w
	reachable := map[*node]bool{} // the nodes of the reachable members
	for _, id := range m.Set.Members {
		if (collectStores{n}).Up(id) {
			reachable[w.store(id).n] = true
		}
	}
	mark := uint64(clientMark)
	if endangered := len(reachable) <= 1; endangered || m.From != 0 && w.store(m.From).lost {
		mark = repairMark
	}
	if !w.store(m.To).fits(size, mark) {
		w.failf("the move %+v fills store %d above %d%%", *m, m.To, mark)
	}
	if m.Reason == repair.Lost && !m.Endangered && !w.store(m.To).fits(size, ordinaryMark-2) {
		w.count.tightRepairs++
	}
}

// hasGood reports whether the store has a durable and intact copy of a blob.
func (s *store) hasGood(id cluster.BlobID) bool {
	p, err := s.disk.get(keyOf(id))
	return !s.lost && err == nil && s.disk.durable(keyOf(id)) && bytes.Equal(p, s.w.rules.blobs[id].data)
}

// goodCopies returns the stores for which hasGood holds, whether they are members or not.
func (w *World) goodCopies(id cluster.BlobID) []*store {
	return slices.DeleteFunc(slices.Clone(w.stores), func(s *store) bool { return !s.hasGood(id) })
}

// checkSpare checks a copy that repair is about to delete. It may be the last good one only if a fault has
// destroyed another since the work began.
func (s *store) checkSpare(id cluster.BlobID, began time.Duration) {
	w, b := s.w, s.w.rules.blobs[id]
	if !w.cfg.Full || b.refs == 0 || max(b.spoiled, w.lastLoss) >= began {
		return
	}
	if slices.Equal(w.goodCopies(id), []*store{s}) {
		w.failf("store %d deletes the last good copy of blob %v", s.id, id)
	}
}

// spoilBlobs gives bad blocks to some or all of the reachable members of random blobs.
func (w *World) spoilBlobs(t *task) {
	for ; !w.settling; t.sleep(w.between(50*time.Millisecond, 600*time.Millisecond)) {
		id := w.rules.order[w.rng.IntN(len(w.rules.order))]
		if i := slices.IndexFunc(w.rules.order, w.hasExtraCopy); i >= 0 && w.oneIn(2) {
			id = w.rules.order[i]
		}
		b, all := w.rules.blobs[id], w.oneIn(2)
		for _, m := range w.rules.sets[b.set].Members {
			if s := w.store(m); s.n.up && s.hasGood(id) && (all || w.oneIn(2)) {
				s.disk.(*damagedDisk).damaged[keyOf(id)] = false
				b.spoiled = w.now
				w.count.damaged++
				w.notef("store %d: its copy of %v has a bad block", s.id, id)
			}
		}
	}
}

// hasExtraCopy reports whether a move has left a good copy of a blob besides those of its members.
func (w *World) hasExtraCopy(id cluster.BlobID) bool {
	return len(w.goodCopies(id)) > len(w.rules.sets[w.rules.blobs[id].set].Members)
}

// loseStores loses a store, and another while the first is being repaired.
func (w *World) loseStores(t *task) {
	for range 2 {
		t.sleep(w.between(500*time.Millisecond, 5*time.Second))
		if s := w.stores[w.rng.IntN(len(w.stores))]; !w.settling && !s.lost {
			s.lost, w.lastLoss = true, w.now
			if w.oneIn(2) {
				s.foreign = 0 // otherwise the repair of a nearly full node could never finish
			}
			w.count.losses++
			w.notef("store %d is lost", s.id)
		}
	}
}

// verifyCopy has a store read its copy of a blob.
func (n *node) verifyCopy(id cluster.StoreID, key cluster.BlobKey, crc uint32) error {
	s := n.w.store(id)
	err, ok := call(n.w.cur, n, s.n, time.Second, func(reply func(error)) {
		p, err := s.disk.get(key)
		switch {
		case s.lost:
			err = cluster.EAGAIN
		case !s.disk.durable(key):
			err = cluster.ENOBLOB
		case err == nil && key.Shard == 0 && checksum.Sum(p) != crc: // the metadata has no checksum of a shard
			err = cluster.ECORRUPT
		}
		reply(err)
	})
	if !ok {
		return cluster.EAGAIN
	}
	return err
}

// Full implements collect.Inspector.
func (n *node) Full(id cluster.StoreID) bool { return !n.w.store(id).fits(0, clientMark) }

// Intact implements collect.Inspector.
func (n *node) Intact(_ context.Context, id cluster.StoreID, key cluster.BlobKey, _, crc uint32) bool {
	return n.verifyCopy(id, key, crc) == nil
}

// command commits a command that belongs to no writer, and waits until it is applied here.
func (n *node) command(ctx context.Context, b fsm.Body) ([]byte, error) {
	n.w.body = b
	index, result, err := (proposer{n}).Propose(ctx, fsm.AppendCommand(nil, fsm.Envelope{Time: n.w.time()}, b))
	if err != nil {
		return nil, err
	}
	n.replica.waitApplied(n.w.cur, index)
	return fsm.SplitResult(result)
}

// resizer counts, splits, merges or drops a random set. Unlike the server's job, it does not spare a set that is being moved.
func (n *node) resizer(*task) {
	w, sets := n.w, n.view().ReplicaSets()
	sets = slices.DeleteFunc(sets, func(s volume.ReplicaSet) bool { return !s.Closed && !n.view().HasBlobs(s.ID) })
	if len(sets) == 0 {
		return
	}
	from := sets[w.rng.IntN(len(sets))]
	transfer := volume.TransferBlobs{From: from.ID, Limit: (2 + w.rng.Uint64N(8)) * maxBlob}
	for _, to := range sets {
		if to.Closed && to.Alike(&from) && !w.oneIn(3) {
			transfer.To = to.ID
		}
	}
	var b fsm.Body = transfer
	if ids := []cluster.ReplicaSetID{from.ID}; !n.view().HasBlobs(from.ID) {
		b = volume.DropSets{Sets: ids}
	} else if !n.view().SetSize(from.ID).Counted() {
		b = volume.CountSets{Sets: ids}
	}
	if !w.settling {
		_, _ = n.command(context.Background(), b) // the state machine refuses sets that do not match
	}
}

// transfer applies a TransferBlobs to the model.
func (r *rules) transfer(c *volume.TransferBlobs, body []byte) {
	res, err := volume.DecodeTransferResult(body)
	if err != nil {
		r.w.failf("the result of a transfer: %v", err)
	}
	from := r.sets[c.From]
	for _, id := range r.order {
		b := r.blobs[id]
		if b.set != c.From || id <= c.After || id > res.After || !r.final(id) {
			continue
		}
		b.set = res.To
		r.w.count.transferred++
	}
	if c.To == 0 && res.To != 0 {
		r.sets[res.To] = volume.ReplicaSet{ID: res.To, Members: from.Members, Copies: from.Copies, Closed: true}
	}
	r.everyCopy(res.To)
}

// judged tells the model which blobs may be stranded, and so need not be on their members. From then
// on, checkSpare and the final check watch over their copies.
func (r *rules) judged(c *volume.JudgeBlobs) {
	for _, v := range c.Verdicts {
		r.blobs[v.Blob].stranded = true
		r.w.count.fates[v.Fate]++
	}
}

// A ledger runs the server's adapter on a simulated replica.
type ledger struct {
	adapter.Ledger
	n *node
}

func (n *node) ledger() repair.Ledger {
	return ledger{
		n:     n,
		Group: theGroup, View: n.view,
		Look: func() ([]repair.Store, bool) { return n.storeStates(), true },
		Commit: func(ctx context.Context, b fsm.Body) error {
			_, err := n.command(ctx, b)
			return err
		},
	}
}

// Probe implements repair.Ledger.
func (l ledger) Probe(_ context.Context, b repair.Blob, _ cluster.Code, from []cluster.StoreID) error {
	result := cluster.ECORRUPT
	for _, id := range from {
		if id == 0 {
			continue
		}
		switch l.n.verifyCopy(id, keyOf(b.ID), b.CRC) {
		case nil:
			return nil
		case cluster.EAGAIN:
			result = cluster.EAGAIN
		}
	}
	return result
}

// Judge implements repair.Ledger. It checks that no former member has had a good copy of a lost blob all along.
func (l ledger) Judge(ctx context.Context, verdicts []repair.Verdict) error {
	w := l.n.w
	for _, v := range verdicts {
		b, _ := l.View().StoredBlob(v.Blob)
		record, _ := l.View().Stranding(&b)
		for _, id := range record.Members {
			if v.Fate == repair.FateLost && w.store(id).hasGood(v.Blob) && w.rules.blobs[v.Blob].synced < l.n.rescueBegan {
				w.failf("blob %v is called lost, but store %d has a good copy", v.Blob, id)
			}
		}
	}
	return l.Ledger.Judge(ctx, verdicts)
}

// rescuer is a step of the leader's search for stranded blobs.
func (n *node) rescuer(*task) {
	n.rescueBegan = n.w.now
	_, _, _ = repair.Rescue(context.Background(), n.ledger(), repairStores{n}, 1) // the next step tries again
}

// examine reports a blob that a scrub cannot obtain.
func (n *node) examine(ctx context.Context, id cluster.BlobID) {
	if b, set, ok := n.view().Home(id); ok {
		_ = repair.Examine(ctx, n.ledger(), adapter.RepairSet(set, true), repair.Blob{ID: id, Len: b.Len, CRC: b.CRC}) // the next scrub asks again
	}
}

// unrepaired describes some work that repair has left, or returns "".
func (w *World) unrepaired() string {
	if !w.caughtUp() {
		return "the replicas lag"
	}
	view := w.group.leader.view()
	for _, id := range w.rules.order {
		if w.rules.blobs[id].refs == 0 {
			continue
		}
		b, set, _ := view.Home(id)
		if what := w.unrepairedBlob(view, &b, &set); what != "" {
			return fmt.Sprintf("blob %v (stranded: %v) of the set %+v %s", id, b.Stranded, set, what)
		}
	}
	return ""
}

func (w *World) unrepairedBlob(view volume.View, b *volume.Blob, set *volume.ReplicaSet) string {
	members := w.liveMembers(set)
	good, whole := w.goodCopies(b.ID), len(members) == maxCopies
	readable := slices.ContainsFunc(good, func(s *store) bool { return slices.Contains(view.BlobMembers(b, set), s.id) })
	switch {
	case len(good) == 0 && !view.Lost(b) && len(members) > 0:
		return "has no good copy, and is not recorded as lost"
	case len(good) > 0 && (!readable || view.Lost(b)):
		return fmt.Sprintf("is unreadable, although store %d has a good copy", good[0].id)
	case len(good) > 0 && whole && !b.Stranded && set.State == volume.Writable && !slices.Equal(good, members):
		return "has a leftover or a bad copy"
	}
	if whole {
		return ""
	}
	size := view.SetSize(set.ID).Blobs*copySize + 1
	for _, s := range w.stores {
		if s.lost || slices.ContainsFunc(members, func(m *store) bool { return m.n == s.n }) {
			continue
		}
		work, room := s.n.repairWork(view), s.n.repairRoom(len(members) < len(set.Members))
		mark := uint64(ordinaryMark)
		switch {
		case len(members) == 1:
			mark = repairMark
		case work > room:
			mark = unfinishedMark
		}
		if s.fits(size, mark) {
			return fmt.Sprintf("lacks a copy, although the set fits on store %d, which is %d%% full (its node lacks %d bytes and has room for %d)",
				s.id, 100*s.used()/s.capacity, work, room)
		}
	}
	return ""
}

// repairWork returns the bytes that the node's stores must still receive to complete the repair. There are
// as many nodes as copies, so no other node can take them. They include what other volumes have on its lost stores.
func (n *node) repairWork(view volume.View) (work uint64) {
	for _, s := range n.stores {
		if s.lost {
			work += s.foreign
		}
	}
	for _, set := range view.ReplicaSets() {
		live := n.w.liveMembers(&set)
		lacksCopy := len(live) > 0 && len(live) < maxCopies
		if lacksCopy && !slices.ContainsFunc(live, func(m *store) bool { return m.n == n }) {
			work += view.SetSize(set.ID).Blobs * copySize
		}
	}
	return work
}

// repairRoom returns the bytes that the node's stores may receive. Only a move that replaces a dead store may
// go beyond clientMark. Any other move also leaves one store of the node at ordinaryMark.
func (n *node) repairRoom(replacesDead bool) uint64 {
	var reserve, room, kept uint64
	for _, s := range n.stores {
		if !s.lost {
			reserve += s.roomBelow(repairMark)
			room += s.roomBelow(clientMark)
			kept = max(kept, s.roomBelow(clientMark)-s.roomBelow(ordinaryMark))
		}
	}
	if replacesDead {
		return reserve
	}
	return room - kept
}

// roomBelow returns the bytes that fit into the store below a percentage of its capacity.
func (s *store) roomBelow(percent uint64) uint64 {
	limit := s.capacity * percent / 100
	return limit - min(limit, s.used())
}

// liveMembers returns the members of a set that are not lost.
func (w *World) liveMembers(set *volume.ReplicaSet) []*store {
	return slices.DeleteFunc(slices.Clone(w.stores), func(s *store) bool { return s.lost || !slices.Contains(set.Members, s.id) })
}

// settleFull waits until repair has done all that it can.
func (w *World) settleFull() {
	for limit := w.now + 5*time.Minute; w.unrepaired() != ""; {
		if w.now > limit && w.caughtUp() {
			w.failf("at rest, %s", w.unrepaired())
		}
		for range 256 {
			w.next()
		}
	}
	w.rules.everyCopy(0)
	w.checkStates()
}
