package sim

import (
	"bytes"
	"slices"
	"sort"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/checksum"
)

// rules checks the rules of the design. It keeps a simple model of its own, which records the
// fenced writers, the executed commands and every byte of each file.
type rules struct {
	w       *World
	front   uint64 // last index applied to the model
	acked   uint64 // index of the newest command acknowledged to a client
	writers map[cluster.WriterID]*writerModel
	blobs   map[cluster.BlobID]*blobModel
	order   []cluster.BlobID // committed blobs that may still be live, in commit order
	files   map[cluster.Ino]*fileModel
	inos    []cluster.Ino // the keys of files, in creation order
	sets    map[cluster.ReplicaSetID]volume.ReplicaSet
	done    map[uint64]uint64     // maps an operation to the index of its command
	calls   map[uint64]*writeCall // by operation
	shards  map[cluster.BlobKey][]byte
	forms   map[cluster.BlobID]cluster.BlobID // maps the id of a recoded form to its blob
}

type writerModel struct {
	node   cluster.NodeID
	fenced bool
	low    uint32
	lanes  map[uint16]laneModel
}

type laneModel struct {
	seq    uint64
	result []byte
}

type blobModel struct {
	data      []byte
	stored    cluster.BlobID // the id under which the stores keep it, once it is recoded
	set       cluster.ReplicaSetID
	committed bool
	refs      int // bytes of linked files that refer to the blob

	// With Config.Full:
	stranded        bool
	spoiled, synced time.Duration // when a copy last got a bad block, and last became durable
}

// A cell is a byte of a file.
type cell struct {
	blob cluster.BlobID // 0 for a hole or inline data
	b    byte
}

type fileModel struct {
	cells    []cell
	versions []version // by index
	unlinked bool
}

type version struct {
	index uint64
	data  []byte
}

func newRules(w *World) *rules {
	return &rules{
		w: w, writers: map[cluster.WriterID]*writerModel{}, blobs: map[cluster.BlobID]*blobModel{},
		files: map[cluster.Ino]*fileModel{}, sets: map[cluster.ReplicaSetID]volume.ReplicaSet{}, done: map[uint64]uint64{},
		calls: map[uint64]*writeCall{}, shards: map[cluster.BlobKey][]byte{}, forms: map[cluster.BlobID]cluster.BlobID{},
	}
}

// missf reports a violated rule. With Config.Outcomes it does nothing, so that only the
// consequences of the violation can fail the run.
func (r *rules) missf(format string, args ...any) {
	if !r.w.cfg.Outcomes {
		r.w.failf(format, args...)
	}
}

// put checks that a blob id has the same content wherever it is stored.
func (r *rules) put(id cluster.BlobID, data []byte) {
	b := r.blobs[id]
	if b == nil {
		r.blobs[id] = &blobModel{data: data}
		return
	}
	if !bytes.Equal(b.data, data) {
		r.missf("blob %v is put with two contents", id)
	}
}

// final reports whether no command can commit the blob any more.
func (r *rules) final(id cluster.BlobID) bool {
	w := r.writers[id.Writer()]
	return w != nil && (w.fenced || id.Counter() < w.low)
}

// dropped checks that a copy is deleted only if nothing refers to it and nothing ever will.
func (r *rules) dropped(s *store, id cluster.BlobID) {
	if !r.final(id) {
		r.missf("store %d deletes blob %v, which its writer may still commit", s.id, id)
	}
	if b := r.storedBlob(id); b != nil && b.refs > 0 {
		r.missf("store %d deletes blob %v, which %d bytes of files are in", s.id, id, b.refs)
	}
	if b := r.blobs[id]; (b == nil || !b.committed) && r.forms[id] == 0 {
		return
	}
	for _, n := range r.w.nodes {
		if n.up && n.replica.applied == r.front {
			if _, used := n.replica.view.StoredBlob(id); used {
				r.missf("store %d deletes blob %v, which has a record", s.id, id)
			}
			return
		}
	}
}

// applied updates the model when an entry is first applied, after the replica has applied its
// whole batch.
func (r *rules) applied(at *replica, e *logEntry) {
	r.front = e.Index
	body, err := fsm.SplitResult(e.result)
	env := &e.env
	switch env.Kind {
	case fsm.KindOpenWriter:
		id, derr := fsm.DecodeOpenWriter(body)
		if err != nil || derr != nil {
			r.w.failf("entry %d: opening a writer: %v, %v", e.Index, err, derr)
		}
		if r.writers[id] != nil {
			return
		}
		node := e.body.(*fsm.OpenWriter).Node
		for _, w := range r.writers {
			w.fenced = w.fenced || w.node == node
		}
		r.writers[id] = &writerModel{node: node, lanes: map[uint16]laneModel{}}
		return
	case fsm.KindFenceWriter:
		if w := r.writers[e.body.(*fsm.FenceWriter).Writer]; w != nil && err == nil {
			w.fenced = true
		}
		return
	}
	if env.Writer == 0 {
		r.effect(at, e, nil, body, err)
		return
	}
	w := r.writers[env.Writer]
	if w == nil {
		r.w.failf("entry %d is of a writer that there never was", e.Index)
	}
	switch last := w.lanes[env.Lane]; {
	case env.Seq == last.seq:
		r.w.count.duplicates++
		if !bytes.Equal(e.result, last.result) && (err != cluster.EFENCED || !w.fenced) {
			r.w.failf("entry %d repeats a command of writer %d, but has another result: %x, %x", e.Index, env.Writer, e.result, last.result)
		}
		return
	case env.Seq < last.seq:
		r.w.count.duplicates++
		// A writer's lanes are forgotten once its node has opened two others.
		if err != cluster.EINVAL && (err != cluster.EFENCED || !w.fenced) {
			r.w.failf("entry %d is an old command of writer %d, but its result is %v", e.Index, env.Writer, err)
		}
		return
	case w.fenced:
		r.w.count.fenced++
		if err != cluster.EFENCED {
			r.w.failf("entry %d: the fenced writer %d has an effect: %T, %v", e.Index, env.Writer, e.body, err)
		}
		return
	}
	w.lanes[env.Lane] = laneModel{env.Seq, e.result}
	r.effect(at, e, w, body, err)
	w.low = max(w.low, env.LowWater)
}

// effect applies an executed command to the model.
func (r *rules) effect(at *replica, e *logEntry, w *writerModel, body []byte, err error) {
	if err != nil {
		if err == cluster.ERETRY {
			r.countRetry(e)
		}
		if err == cluster.EINTERNAL {
			r.w.failf("entry %d: %T%+v fails by a bug", e.Index, e.body, e.body)
		}
		return
	}
	switch c := e.body.(type) {
	case volume.CommitExtents:
		r.commit(e, &c, w)
	case volume.Relocate:
		r.relocate(e, &c, w, body)
	case volume.CreateSnapshot, volume.RunSnapshotSchedule, volume.DeleteSnapshot:
		r.w.recordSnapshot(e, body)
	case volume.Recode:
		r.recode(e, &c, w)
	case volume.Punch:
		if c.Extend {
			r.write(c.Ino, e.Index, func(f *fileModel) { r.resize(f, max(c.Off+c.Len, uint64(len(f.cells)))) })
			break
		}
		r.write(c.Ino, e.Index, func(f *fileModel) { r.fill(f, c.Off, min(c.Off+c.Len, uint64(len(f.cells)))) })
	case volume.SetAttr:
		if c.Attr.Mask&cluster.SetSize != 0 {
			r.write(c.Ino, e.Index, func(f *fileModel) { r.resize(f, c.Attr.Size) })
		}
	case volume.Clone:
		r.clone(e, &c)
	case volume.Create:
		res, err := volume.DecodeCreateResult(body)
		if err != nil {
			r.w.failf("entry %d: %v", e.Index, err)
		}
		if r.files[res.Attr.Ino] == nil {
			r.files[res.Attr.Ino] = &fileModel{versions: []version{{index: e.Index}}}
			r.inos = append(r.inos, res.Attr.Ino)
		}
	case volume.Remove:
		res, err := volume.DecodeRemoveResult(body)
		if err != nil {
			r.w.failf("entry %d: %v", e.Index, err)
		}
		if f := r.files[res.Attr.Ino]; f != nil {
			r.forget(f)
			f.unlinked = true
		}
	case volume.TransferBlobs:
		r.transfer(&c, body)
	case volume.JudgeBlobs:
		r.judged(&c)
	case volume.PutReplicaSet:
		res, err := volume.DecodePutReplicaSetResult(body)
		if err != nil {
			r.w.failf("entry %d: %v", e.Index, err)
		}
		r.sets[res.Set.ID] = res.Set
		r.everyCopy(res.Set.ID)
	}
}

// operations returns the operations of the WRITEs that a command commits.
func operations(c *volume.CommitExtents) (ops []uint64) {
	if len(c.Joined) == 0 {
		return []uint64{uint64(c.Mtime)}
	}
	for _, o := range c.Joined {
		ops = append(ops, uint64(o.Sum))
	}
	return ops
}

// doneInBatch reports whether an operation was executed together with others.
func (r *rules) doneInBatch(op uint64) bool {
	at, ok := r.done[op]
	return ok && len(r.w.group.log[at-1].body.(volume.CommitExtents).Joined) > 0
}

// countRetry counts a command that was refused with ERETRY, by its cause.
func (r *rules) countRetry(e *logEntry) {
	c, _ := e.body.(volume.CommitExtents)
	switch {
	case len(c.Joined) == 0:
		r.w.count.again++
	case slices.ContainsFunc(operations(&c), r.doneInBatch):
		r.w.count.repeatedInBatch++
	}
}

// replays reports whether an entry has only returned the stored result of an operation. Another
// execution would have had another result, because each commit changes the file's attributes.
func (r *rules) replays(e *logEntry, op uint64) bool {
	at, ok := r.done[op]
	return ok && !e.env.Origin.IsZero() && bytes.Equal(e.result, r.w.group.log[at-1].result)
}

// commit checks a command that makes data visible, and applies it to the model.
func (r *rules) commit(e *logEntry, c *volume.CommitExtents, w *writerModel) {
	ops := operations(c)
	if r.replays(e, ops[0]) {
		if r.doneInBatch(ops[0]) {
			r.w.count.repeatedAlone++
		}
		return
	}
	for _, op := range ops {
		if at, ok := r.done[op]; ok {
			r.w.failf("entry %d executes operation %d, which entry %d has executed", e.Index, op, at)
		}
		r.done[op] = e.Index
	}
	r.w.count.commits++
	if len(ops) > 1 {
		r.w.count.joined++
	}
	for i := range c.Blobs {
		r.commitBlob(e, &c.Blobs[i], w)
	}
	r.write(c.Ino, e.Index, func(f *fileModel) {
		for i := range c.Extents {
			x := &c.Extents[i]
			end := int(x.Off) + int(x.Len)
			if end > len(f.cells) {
				r.resize(f, uint64(end))
			}
			data := x.Bytes
			if x.Blob != 0 {
				data = r.blobs[x.Blob].data[x.BlobOff:]
			}
			for j := range min(int(x.Len), len(data)) {
				r.set(f, int(x.Off)+j, cell{x.Blob, data[j]})
			}
		}
	})
	for _, op := range ops {
		r.checkWritten(e, r.calls[op])
	}
}

// checkWritten checks that a file has the data of a WRITE after the entry that has executed it.
func (r *rules) checkWritten(e *logEntry, c *writeCall) {
	content, _ := r.files[c.ino].at(e.Index)
	if len(content) < int(c.off) || !bytes.HasPrefix(content[c.off:], c.data) {
		r.missf("entry %d lacks data of operation %d", e.Index, c.op)
	}
}

// commitBlob checks that a blob is committed once, by its writer, and only where it is durable.
func (r *rules) commitBlob(e *logEntry, n *volume.NewBlob, w *writerModel) {
	b := r.blobs[n.ID]
	switch {
	case b == nil:
		r.w.failf("entry %d commits blob %v, which is nowhere", e.Index, n.ID)
	case b.committed:
		r.missf("entry %d commits blob %v a second time", e.Index, n.ID)
	case len(b.data) != int(n.Len) || checksum.Sum(b.data) != n.CRC:
		r.missf("entry %d commits blob %v with another length or checksum", e.Index, n.ID)
	}
	b.committed, b.set = true, n.Set
	r.checkNew(e, n, w)
	r.sameShards(e, n.ID, n, b.data)
	r.order = append(r.order, n.ID)
}

// checkNew checks that a new blob is committed while its writer may still do so, and is durable
// on its set.
func (r *rules) checkNew(e *logEntry, n *volume.NewBlob, w *writerModel) {
	switch {
	case n.ID.Writer() != e.env.Writer:
		r.missf("entry %d commits blob %v of another writer", e.Index, n.ID)
	case n.ID.Counter() < w.low:
		r.missf("entry %d commits blob %v, which was final below %d", e.Index, n.ID, w.low)
	}
	set := r.sets[n.Set]
	if set.Epoch != n.Epoch || set.State != volume.Writable {
		r.missf("entry %d commits blob %v of epoch %d to set %d of epoch %d, state %d", e.Index, n.ID, n.Epoch, n.Set, set.Epoch, set.State)
	}
	for i, m := range set.Members {
		if s := r.w.store(m); !s.lost && !s.disk.durable(keyAt(set.Code, n.ID, i)) {
			r.missf("entry %d commits blob %v, which is not durable on store %d of set %d", e.Index, n.ID, m, n.Set)
		}
	}
}

// storedBlob returns the committed blob that the stores keep under id, or nil.
func (r *rules) storedBlob(id cluster.BlobID) *blobModel {
	own := id
	if of, ok := r.forms[id]; ok {
		own = of
	}
	if b := r.blobs[own]; b != nil && b.committed && b.storedAs(own) == id {
		return b
	}
	return nil
}

// storedAs returns the id under which the stores keep the blob.
func (b *blobModel) storedAs(id cluster.BlobID) cluster.BlobID {
	if b.stored != 0 {
		return b.stored
	}
	return id
}

func (r *rules) clone(e *logEntry, c *volume.Clone) {
	src := r.files[c.Src]
	if src == nil {
		r.w.failf("entry %d clones a file that is not there", e.Index)
	}
	from, end := min(c.SrcOff, uint64(len(src.cells))), uint64(len(src.cells))
	if c.Len != 0 {
		end = min(end, c.SrcOff+c.Len)
	}
	cells := slices.Clone(src.cells[from:max(from, end)])
	r.write(c.Dst, e.Index, func(f *fileModel) {
		if end := c.DstOff + uint64(len(cells)); end > uint64(len(f.cells)) {
			r.resize(f, end)
		}
		for i, x := range cells {
			r.set(f, int(c.DstOff)+i, x)
		}
	})
}

// write changes a file and keeps the version.
func (r *rules) write(ino cluster.Ino, index uint64, fn func(f *fileModel)) {
	f := r.files[ino]
	if f == nil {
		r.w.failf("entry %d changes inode %d, which is not there", index, ino)
	}
	fn(f)
	data := make([]byte, len(f.cells))
	for i := range f.cells {
		data[i] = f.cells[i].b
	}
	const keep = 600
	if len(f.versions) == keep {
		f.versions = append(f.versions[:0], f.versions[keep/2:]...)
	}
	f.versions = append(f.versions, version{index, data})
}

func (r *rules) set(f *fileModel, i int, c cell) {
	old := f.cells[i].blob
	f.cells[i] = c
	if f.unlinked {
		return
	}
	if old != 0 {
		r.blobs[old].refs--
	}
	if c.blob != 0 {
		r.blobs[c.blob].refs++
	}
}

func (r *rules) fill(f *fileModel, off, end uint64) {
	for i := off; i < end; i++ {
		r.set(f, int(i), cell{})
	}
}

func (r *rules) resize(f *fileModel, size uint64) {
	n := uint64(len(f.cells))
	if size < n {
		r.fill(f, size, n)
		f.cells = f.cells[:size]
		return
	}
	f.cells = append(f.cells, make([]cell, size-n)...)
}

// forget drops the blob references of a file that was unlinked.
func (r *rules) forget(f *fileModel) {
	if f.unlinked {
		return
	}
	for _, c := range f.cells {
		if c.blob != 0 {
			r.blobs[c.blob].refs--
		}
	}
}

// at returns a file's content at an index.
func (f *fileModel) at(index uint64) ([]byte, bool) {
	i := sort.Search(len(f.versions), func(i int) bool { return f.versions[i].index > index })
	if i == 0 {
		return nil, false
	}
	return f.versions[i-1].data, true
}

// checkAcknowledged checks that an operation is acknowledged only after it is in the log.
func (r *rules) checkAcknowledged(op uint64) {
	index, ok := r.done[op]
	if !ok {
		r.w.failf("operation %d is acknowledged and was not executed", op)
	}
	r.acked = max(r.acked, index)
}

// everyCopy checks that referenced blobs are durable on every surviving member. A nonzero only
// limits the check to that set.
func (r *rules) everyCopy(only cluster.ReplicaSetID) {
	live := r.order[:0]
	for _, id := range r.order {
		b := r.blobs[id]
		if b.refs == 0 && only == 0 && r.final(id) {
			continue // it is unreferenced and cannot be committed again
		}
		live = append(live, id)
		if b.refs == 0 || b.stranded || only != 0 && b.set != only {
			continue
		}
		set := r.sets[b.set]
		for i, m := range set.Members {
			if s := r.w.store(m); !s.lost && !s.disk.durable(keyAt(set.Code, b.storedAs(id), i)) {
				what := "blob"
				if !set.Code.IsZero() {
					what = "the shard of blob"
				}
				r.w.failf("%s %v, which %d bytes of files are in, is not durable on store %d of set %d", what, id, b.refs, m, b.set)
			}
		}
	}
	r.order = live
}
