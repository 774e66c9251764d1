package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// More kinds of keys under prefixUsage. Kinds 1 to 3 are those of QuotaKey.
const (
	usageQuotaState  uint8 = 4 // id 0
	usageUncounted   uint8 = 5 // id: a directory; value: a queuedDir
	usageReservation uint8 = 6 // id: a file, followed by its epoch and the range's end; value: its start
	usageReserved    uint8 = 7 // id: a disk class; value: the footprint of all reservations
	usageDefault     uint8 = 8 // id: QuotaUser or QuotaGroup; value: a defaultRecord
	usageMetadata    uint8 = 9 // id 0; value: see metadataPosition
)

// appendNumbers appends the value of one of these records: a sequence of varints.
func appendNumbers(dst []byte, fields ...*uint64) []byte {
	for _, f := range fields {
		dst = codec.AppendUvarint(dst, *f)
	}
	return dst
}

func parseNumbers(val []byte, fields ...*uint64) bool {
	d := codec.NewDec(val)
	for _, f := range fields {
		*f = d.Uvarint()
	}
	return d.Done() == nil
}

// loadNumbers reads a record into fields, and reports whether it exists.
func loadNumbers(r fsm.Reader, kind uint8, id uint64, fields ...*uint64) bool {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	val, ok := r.Get(s.val[:0], appendUsageKey(s.key[:0], kind, id))
	if ok && !parseNumbers(val, fields...) {
		damaged("quota usage", id)
	}
	return ok
}

func storeNumbers(tx *fsm.Tx, kind uint8, id uint64, fields ...*uint64) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	tx.Set(appendUsageKey(s.key[:0], kind, id), appendNumbers(s.val[:0], fields...))
}

// ascendUsage calls fn for the records of a kind, from an id on, until it returns false.
func ascendUsage(r fsm.Reader, kind uint8, from uint64, fn func(id uint64, val []byte) bool) {
	r.Ascend(appendUsageKey(nil, kind, from), []byte{prefixUsage, kind + 1}, func(key, val []byte) bool {
		d := codec.NewDec(key[2:])
		return fn(d.Uint64(), val)
	})
}

// A quotaState is the volume's record for all quotas.
type quotaState struct {
	lastTree uint64 // the highest serial number
	counted  uint64 // lastTree when the queue was last empty
	queued   uint64 // directories in the queue
	cursor   uint64 // the directory at which CountQuotas continues
	owners   uint64 // quotas of users and groups, and their defaults
}

func (s *quotaState) fields() [5]*uint64 {
	return [...]*uint64{&s.lastTree, &s.counted, &s.queued, &s.cursor, &s.owners}
}

func loadQuotaState(r fsm.Reader) (s quotaState) {
	fields := s.fields()
	loadNumbers(r, usageQuotaState, 0, fields[:]...)
	return s
}

func (s *quotaState) store(tx *fsm.Tx) {
	fields := s.fields()
	storeNumbers(tx, usageQuotaState, 0, fields[:]...)
}

// counting reports whether a tree's usage is still incomplete.
func (s *quotaState) counting(tree *Quota) bool { return tree.walked && tree.ID > s.counted }

func loadTree(r fsm.Reader, id uint64) Quota { return loadQuota(r, QuotaKey{QuotaTree, id}) }

// loadQuota returns a quota. A missing one has no usage and no limits.
func loadQuota(r fsm.Reader, key QuotaKey) Quota {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	val, ok := r.Get(s.val[:0], appendUsageKey(s.key[:0], uint8(key.Kind), key.ID))
	if !ok {
		return Quota{QuotaKey: key}
	}
	return mustParseQuota(key, val)
}

func mustParseQuota(key QuotaKey, val []byte) Quota {
	q, ok := parseQuota(key, val)
	if !ok {
		damaged("quota", key.ID)
	}
	return q
}

// storeQuota stores q, or deletes it if it is empty.
func storeQuota(tx *fsm.Tx, q *Quota) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	key := appendUsageKey(s.key[:0], uint8(q.Kind), q.ID)
	if *q == (Quota{QuotaKey: q.QuotaKey}) {
		tx.Delete(key)
	} else {
		tx.Set(key, appendQuota(s.val[:0], q))
	}
}

// moveTreeRef moves one reference between trees, either of which may be 0. A tree is
// deleted with its last reference.
func moveTreeRef(tx *fsm.Tx, from, to uint64) {
	if from == to {
		return
	}
	if to != 0 {
		q := loadTree(tx, to)
		q.refs++
		storeQuota(tx, &q)
	}
	for from != 0 {
		q := loadTree(tx, from)
		if q.refs > 1 {
			q.refs--
			storeQuota(tx, &q)
			return
		}
		storeQuota(tx, &Quota{QuotaKey: q.QuotaKey})
		from = q.parent
	}
}

// Quota returns the record of a target. If there is none, it has no usage and no limits of its own.
// Like Quotas and QuotasOf, it applies the defaults of users and groups.
func (v View) Quota(t QuotaTarget) Quota {
	if t.isOwner() {
		return loadQuota(v.Reader, QuotaKey(t)).inherit(loadDefault(v.Reader, t.Kind)).implyFiles(v.Reader)
	}
	dir, _ := t.dir(v.Reader)
	q, _ := dir.ownTree(v.Reader)
	return q.implyFiles(v.Reader)
}

// Quotas calls fn for each record of a tree, user or group.
func (v View) Quotas(fn func(q *Quota)) {
	for kind := QuotaTree; kind <= QuotaGroup; kind++ {
		d := loadDefault(v.Reader, kind)
		ascendUsage(v.Reader, uint8(kind), 0, func(id uint64, val []byte) bool {
			q := mustParseQuota(QuotaKey{kind, id}, val).inherit(d).implyFiles(v.Reader)
			fn(&q)
			return true
		})
	}
}

// QuotasOf returns the quotas that apply to an inode: its trees from the innermost on,
// then its user and group.
func (v View) QuotasOf(ino cluster.Ino) (all []Quota) {
	if loadQuotaState(v.Reader).lastTree == 0 {
		return nil
	}
	n, _ := loadInode(v.Reader, ino)
	for _, e := range quotaChanges(nil).addInode(v.Reader, n.charge(), 0) {
		if q := e.inherit(loadDefault(v.Reader, e.Kind)); q.Set {
			all = append(all, q.implyFiles(v.Reader))
		}
	}
	return all
}

// Counting reports whether the usage of q is still incomplete.
func (v View) Counting(q *Quota) bool {
	state, tree := loadQuotaState(v.Reader), *q
	if q.Kind != QuotaTree {
		tree = v.Quota(QuotaTarget{QuotaTree, uint64(cluster.RootIno)})
	}
	return state.counting(&tree)
}

// Uncounted returns how many directories are queued for CountQuotas.
func (v View) Uncounted() uint64 { return loadQuotaState(v.Reader).queued }
