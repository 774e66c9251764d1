package smallmodel

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// A task is production code that runs in the model: a step of the collector or of repair, or a
// pull. It depends only on the replies that it receives, so those replies are its state. To
// resume a task, the model reruns it from the start with the recorded replies, up to its next
// request. The search can thus return to any state of a task and explore every order.
type task struct {
	kind    taskKind
	arg     message // the request of a pull, or the store of an orphan scan
	replies []any   // the replies that it received and the values that it read
	ask     message // the request that it is waiting on
}

type taskKind uint8

const (
	findOrphans taskKind = iota + 1
	dropGarbage
	repairSets
	pullBlob
)

func (k taskKind) String() string {
	return [...]string{"", "the search for orphans", "the collector", "repair", "a pull"}[k]
}

// A message is a request from a task or a front-end. It may be delayed.
type message struct {
	kind  messageKind
	store cluster.StoreID
	blobs [maxBlobs]uint8 // numbers, from 1, of the blobs concerned
	copy  copyOf          // the copy that a put stores
	row   row             // the copies that a sendDeleteMoved names
	cmd   command
	front uint8 // the front-end that sent the command, from 1
	from  [stores]cluster.StoreID
}

type messageKind uint8

const (
	noMessage messageKind = iota
	sendPut
	sendCommand
	sendDelete
	sendDeleteMoved
	sendPull
	askSync
	askList
	askHas
	askFetch
)

// suspended is the panic that ends a run of a task that waits.
type suspended struct{ ask message }

// A run is one run of a task.
type run struct {
	m     *Model
	t     *task
	pos   int
	fsm   uint16 // the state that new reads see
	disks [stores]uint8
	now   row // a pull's own store
	row   row // that store when the pull last resumed, plus the pull's changes
}

// local replays the next recorded value. If there is none, it calls read and records the result.
func local[T any](r *run, read func() T) T {
	if r.pos == len(r.t.replies) {
		r.t.replies = append(r.t.replies, read())
	}
	r.pos++
	return r.t.replies[r.pos-1].(T)
}

// ask returns the recorded reply to a request, or suspends the task if there is none.
func (r *run) ask(q message) any {
	if r.pos == len(r.t.replies) {
		panic(suspended{q})
	}
	r.pos++
	return r.t.replies[r.pos-1]
}

func (r *run) view() *fsmState { return &r.m.machine.states[r.fsm] }

// The replies that a task receives: a command's result, a store's row, or whether a request
// succeeded.
type (
	commandResult string
	listed        row
	done          bool
	pulled        uint8 // an answer to a pull: one of the following
)

const (
	pullCopied pulled = iota
	pullThere
	pullMissing
	pullFailed
)

// resumed is the result of resuming a task.
type resumed struct {
	task   uint32 // 0 if the task has finished
	result pulled // the result of a finished pull
	row    row    // the pull's store afterwards
}

type resumeKey struct {
	task    uint32
	fresh   uint16 // the message that begins a task
	kind    taskKind
	replies any
	fsm     uint16
	disks   [stores]uint8
	row     row
}

// resume resumes a task with a reply, or starts one.
func (m *Model) resume(k resumeKey) resumed {
	if x, ok := m.resumed[k]; ok {
		return x
	}
	t := &task{kind: k.kind, arg: m.messages[k.fresh]}
	if k.task != 0 {
		old := m.tasks[k.task]
		t.kind, t.arg, t.replies = old.kind, old.arg, append(slices.Clone(old.replies), k.replies)
	}
	r := &run{m: m, t: t, fsm: k.fsm, disks: k.disks, now: k.row, row: k.row}
	x := resumed{}
	if ask, waits := r.run(&x.result); waits {
		t.ask = ask
		key := fmt.Sprintf("%d %v %v", t.kind, t.arg, t.replies)
		id, ok := m.taskIDs[key]
		if !ok {
			id = uint32(len(m.tasks))
			m.taskIDs[key] = id
			m.tasks = append(m.tasks, t)
		}
		x.task = id
	}
	x.row = r.row
	m.resumed[k] = x
	return x
}

// run runs the task until it waits or finishes.
func (r *run) run(result *pulled) (ask message, waits bool) {
	defer func() {
		if p := recover(); p != nil {
			s, ok := p.(suspended)
			if !ok {
				panic(p)
			}
			ask, waits = s.ask, true
		}
	}()
	ctx := context.Background()
	switch r.t.kind {
	case findOrphans:
		_, _ = r.collector().StepOrphans(ctx, r.t.arg.store)
	case dropGarbage:
		c := r.collector()
		_, _ = c.StepGarbage(ctx, time.Unix(1, 0))
		_, _ = c.StepGarbage(ctx, time.Unix(2, 0)) // the garbage of the first step is now old enough
	case repairSets:
		r.repair(ctx)
	case pullBlob:
		*result = r.pull(ctx)
	}
	return message{}, false
}

func (r *run) collector() *collect.Collector {
	return collect.New(collect.Config{Group: theGroup, Volume: collected{r}, Stores: collectStores{r}, Inspector: collectStores{r}, Delay: 1})
}

// repair runs one round of datastore/repair, with at most one move.
func (r *run) repair(ctx context.Context) {
	v := repaired{r}
	if v.Sync(ctx) != nil {
		return
	}
	in := repair.Input{Sets: v.Sets(), Stores: local(r, r.storeStates), Parallel: 1}
	plan := repair.NewPlan(&in)
	// The model has only its initial sets, and none with fewer than the full number of copies.
	plan.Put = slices.DeleteFunc(plan.Put, func(s repair.Set) bool { return s.ID == 0 || s.Copies != copies || len(s.Members) != copies })
	for _, s := range plan.Put {
		if _, err := v.PutSet(ctx, s); err != nil {
			return
		}
	}
	if len(plan.Put) > 0 || len(plan.Moves) == 0 {
		return
	}
	others := func(repair.Set) (ids []cluster.StoreID) {
		for _, s := range local(r, r.storeStates) {
			if s.Up {
				ids = append(ids, s.ID)
			}
		}
		return ids
	}
	_ = repair.Carry(ctx, v, repairStores{r}, others, plan.Moves[0])
}

// storeStates returns the state of the stores as the leader sees it.
func (r *run) storeStates() (all []repair.Store) {
	for i, d := range r.disks {
		all = append(all, repair.Store{
			ID: cluster.StoreID(i + 1), Node: cluster.NodeID(fmt.Sprintf("s%d", i+1)), Up: d&(destroyed|away) == 0,
			Lost: d&(destroyed|forgotten) != 0, Draining: d&draining != 0,
		})
	}
	return all
}

// repaired adapts the volume to package repair.
type repaired struct{ *run }

func (v repaired) Sync(context.Context) error {
	v.ask(message{kind: askSync})
	return nil
}

func (v repaired) Sets() []repair.Set {
	return slices.Clone(local(v.run, func() []repair.Set { return v.view().repairSets }))
}

func (v repaired) Blobs(set cluster.ReplicaSetID, after cluster.BlobID, n int) []repair.Blob {
	return local(v.run, func() (blobs []repair.Blob) {
		for _, b := range v.view().onSet[set] {
			if b.ID > after && len(blobs) < n {
				blobs = append(blobs, b)
			}
		}
		return blobs
	})
}

func (v repaired) PutSet(_ context.Context, s repair.Set) (repair.Set, error) {
	c := v.m.putSet(adapter.SetRecord(s))
	body, err := split(v.ask(message{kind: sendCommand, cmd: c}))
	if err != nil {
		return s, err
	}
	put, err := volume.DecodePutReplicaSetResult(body)
	s.ID, s.Epoch = put.Set.ID, put.Set.Epoch
	return s, err
}

// repairStores adapts the stores to package repair.
type repairStores struct{ *run }

func (f repairStores) List(_ context.Context, id cluster.StoreID, after cluster.BlobKey, n int) (all []repair.Copy, err error) {
	x, ok := f.ask(message{kind: askList, store: id}).(listed)
	if !ok {
		return nil, cluster.EAGAIN
	}
	for i, c := range x[:len(f.m.blobs)] {
		if b := f.m.blobs[i]; c != 0 && b > after.Blob && len(all) < n {
			all = append(all, repair.Copy{ID: b, Len: blobLen, CRC: sumOf(b, c.variant()), Set: c.meta().Set, Epoch: c.meta().Epoch})
		}
	}
	return all, nil
}

func (f repairStores) Pull(_ context.Context, to cluster.StoreID, b repair.Blob, set repair.Set, from []cluster.StoreID) (bool, error) {
	if f.m.cfg.Break&BreakFill != 0 {
		return true, nil
	}
	disks := local(f.run, func() [stores]uint8 { return f.disks })
	q := message{kind: sendPull, store: to, copy: newCopy(segment.Meta{Set: set.ID, Epoch: set.Epoch}, 0)}
	q.blobs[0] = f.m.number(b.ID)
	n := 0
	for _, id := range from {
		if disks[id-1]&(destroyed|away) == 0 {
			q.from[n] = id
			n++
		}
	}
	if n == 0 {
		return false, cluster.EAGAIN
	}
	switch f.ask(q) {
	case pullCopied:
		return true, nil
	case pullThere:
		return false, nil
	case pullMissing:
		return false, cluster.ENOBLOB
	}
	return false, cluster.EAGAIN
}

// PullShard implements repair.Stores. There are no shards here.
func (repairStores) PullShard(context.Context, cluster.StoreID, repair.Blob, repair.Set, uint8, []cluster.StoreID) (bool, error) {
	return false, cluster.ENOTSUP
}

// collected adapts the volume to the collector.
type collected struct{ *run }

func (v collected) Sync(ctx context.Context) error { return repaired(v).Sync(ctx) }

// Applied implements collect.Volume. The delay before garbage is deleted is not modelled, so it
// may be zero.
func (collected) Applied() uint64 { return 1 }

func (v collected) Sets() []collect.Set {
	return local(v.run, func() []collect.Set { return slices.Clone(v.view().collectSets) })
}

func (v collected) SetsWithGarbage() []collect.Set { return v.Sets() }
func (v collected) DistinctSets() []collect.Set    { return v.Sets() }

func (v collected) SetChanges() (sum uint64) {
	for _, s := range v.Sets() {
		sum += uint64(s.Epoch)
	}
	return sum
}

func (v collected) Garbage(set cluster.ReplicaSetID, from cluster.BlobID, n int) []collect.Freed {
	return local(v.run, func() (freed []collect.Freed) {
		for _, g := range v.view().garbage[set] {
			if g.Blob >= from && len(freed) < n {
				freed = append(freed, g)
			}
		}
		return freed
	})
}

func (v collected) Deletable(b cluster.BlobID) bool {
	return local(v.run, func() bool {
		i := v.m.number(b) - 1
		if v.m.cfg.Break&BreakCollect != 0 {
			return v.view().records[i].ID == 0
		}
		return v.view().delete[i]
	})
}

func (v collected) Home(b cluster.BlobID) (collect.Home, bool) {
	h := local(v.run, func() collect.Home { return v.view().homes[v.m.number(b)-1] })
	return h, h.Members != nil
}

func (v collected) Collected(_ context.Context, set cluster.ReplicaSetID, blobs []cluster.BlobID) error {
	_, err := split(v.ask(message{kind: sendCommand, cmd: v.m.collected(set, blobs)}))
	return err
}

// collectStores adapts the stores to the collector.
type collectStores struct{ *run }

func (collectStores) All() []cluster.StoreID { return []cluster.StoreID{1, 2, 3} }

func (r collectStores) Up(id cluster.StoreID) bool {
	return local(r.run, func() bool { return r.disks[id-1]&(destroyed|away) == 0 })
}

func (r collectStores) List(ctx context.Context, id cluster.StoreID, g cluster.GroupID, after cluster.BlobKey, n int) (all []collect.Copy, err error) {
	list, err := repairStores(r).List(ctx, id, after, n)
	for _, x := range list {
		all = append(all, collect.Copy{Key: cluster.BlobKey{Group: g, Blob: x.ID}, Set: x.Set, Epoch: x.Epoch, Len: x.Len, CRC: x.CRC})
	}
	return all, err
}

func (r collectStores) Has(_ context.Context, id cluster.StoreID, key cluster.BlobKey, length, crc uint32) bool {
	q := message{kind: askHas, store: id}
	q.blobs[0] = r.m.number(key.Blob)
	c, ok := r.ask(q).(copyOf)
	return ok && c != 0 && length == blobLen && crc == sumOf(key.Blob, c.variant())
}

// Intact sends no message. The model's copies do not decay, and the collector has just asked Has.
func (collectStores) Intact(context.Context, cluster.StoreID, cluster.BlobKey, uint32, uint32) bool {
	return true
}

func (collectStores) Full(cluster.StoreID) bool { return false }

func (r collectStores) DeleteMoved(_ context.Context, id cluster.StoreID, _ cluster.GroupID, copies []collect.Copy) error {
	q := message{kind: sendDeleteMoved, store: id}
	for _, x := range copies {
		i := r.m.number(x.Key.Blob) - 1
		variant := uint8(0)
		if x.CRC != sumOf(x.Key.Blob, 0) {
			variant = 1
		}
		q.row[i] = newCopy(segment.Meta{Set: x.Set, Epoch: x.Epoch}, variant)
	}
	if r.ask(q) != done(true) {
		return cluster.EAGAIN
	}
	return nil
}

func (r collectStores) Delete(_ context.Context, id cluster.StoreID, _ cluster.GroupID, keys []cluster.BlobKey) error {
	q := message{kind: sendDelete, store: id}
	for i, k := range keys {
		q.blobs[i] = r.m.number(k.Blob)
	}
	if r.ask(q) != done(true) {
		return cluster.EAGAIN
	}
	return nil
}

// pull runs the handler of datastore/blob for a request to fetch a blob from other stores.
// Inspecting the local copy before the fetch and changing it afterwards are separate steps.
func (r *run) pull(ctx context.Context) pulled {
	q := &r.t.arg
	id := r.m.blobs[q.blobs[0]-1]
	own := &ownStore{m: r.m, row: &r.row, late: r.m.cfg.Break&BreakLate != 0}
	r.reload()
	server := blob.NewServer(nil)
	server.Add(q.store, own)
	client := blob.NewClient(fetcher{r}, server)
	server.Pulls(client, blob.PullLimits{})
	req := &blob.PullRequest{
		Key: cluster.BlobKey{Group: theGroup, Blob: id}, Meta: q.copy.meta(), Len: blobLen, CRC: sumOf(id, 0), Renew: true,
	}
	for _, from := range q.from {
		if from != 0 {
			req.Sources = append(req.Sources, blob.Source{Store: from, Addr: strconv.Itoa(int(from))})
		}
	}
	x, err := client.Pull(ctx, "", q.store, req)
	switch {
	case err == nil && x.Copied:
		return pullCopied
	case err == nil:
		return pullThere
	case errors.Is(err, cluster.ENOBLOB):
		return pullMissing
	}
	return pullFailed
}

// reload reloads the local store: its current state or, in a replay, its state when the pull
// resumed at this point.
func (r *run) reload() { r.row = local(r, func() row { return r.now }) }

// fetcher fetches from other stores.
type fetcher struct{ r *run }

// Call implements blob.Transport.
func (f fetcher) Call(ctx context.Context, addr string, g cluster.GroupID, head []byte, body ...[]byte) (blob.Response, error) {
	n, err := strconv.Atoi(addr)
	if err != nil {
		return blob.Response{}, err
	}
	from := cluster.StoreID(n)
	answer := f.r.ask(message{kind: askFetch, store: from})
	f.r.reload()
	x, ok := answer.(listed)
	if !ok {
		return blob.Response{}, cluster.EAGAIN
	}
	theirs := row(x)
	server := blob.NewServer(nil)
	server.Add(from, &ownStore{m: f.r.m, row: &theirs})
	reply, err := server.Serve(ctx, &blob.Request{Group: g, Head: head, Body: slices.Concat(body...)})
	if err != nil {
		return blob.Response{}, err
	}
	return blob.Response{Head: reply.Head, Body: slices.Concat(reply.Body...)}, nil
}

// ownStore is a modelled store that datastore/blob can serve.
type ownStore struct {
	m    *Model
	row  *row
	late bool // BreakLate: its copy appears outdated until the next put
	// With BreakMoved, its copies appear as they were when they were listed.
	listed bool
	moved  row
}

func (s *ownStore) at(k cluster.BlobKey) *copyOf { return &s.row[s.m.number(k.Blob)-1] }

func (s *ownStore) Put(_ context.Context, key cluster.BlobKey, meta segment.Meta, sums checksum.Sums, data ...[]byte) error {
	variant := uint8(0)
	if sums.Whole(blobLen) != sumOf(key.Blob, 0) {
		variant = 1
	}
	c := s.at(key)
	if *c != 0 && c.variant() != variant {
		return cluster.ECONFLICT
	}
	if *c == 0 {
		*c = newCopy(meta, variant)
	}
	s.late = false
	return nil
}

func (s *ownStore) Read(_ context.Context, key cluster.BlobKey, off, n uint32) (segment.Blocks, error) {
	c := *s.at(key)
	if c == 0 {
		return segment.Blocks{}, cluster.ENOBLOB
	}
	p := contentOf(key.Blob, c.variant())
	return segment.Blocks{Len: blobLen, Data: p, Sums: checksum.Sums(nil).Append(p)}, nil
}

func (s *ownStore) Delete(_ context.Context, keys []cluster.BlobKey) error {
	for _, k := range keys {
		*s.at(k) = 0
	}
	return nil
}

func (s *ownStore) List(cluster.GroupID, cluster.BlobKey, int) ([]segment.Info, error) {
	return nil, nil
}

func (s *ownStore) Stat(key cluster.BlobKey) (segment.Info, error) {
	c := *s.at(key)
	if c == 0 {
		return segment.Info{}, cluster.ENOBLOB
	}
	i := segment.Info{Key: key, Meta: c.meta(), Len: blobLen, CRC: sumOf(key.Blob, c.variant())}
	if s.late {
		i.Meta.Epoch = 0
	}
	if listed := s.moved[s.m.number(key.Blob)-1]; s.listed && listed != 0 {
		i.Meta = listed.meta()
	}
	return i, nil
}

func (s *ownStore) Usage() segment.Usage { return segment.Usage{} }

func (s *ownStore) Failed() error { return nil }
