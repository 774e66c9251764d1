package volume

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// A quotaCheck holds a volume's quota records, and their recount.
type quotaCheck struct {
	*checker
	state     quotaState
	defaults  uint64 // how many default quotas exist
	quotas    map[QuotaKey]Quota
	queue     map[cluster.Ino]uint64 // the last cookie counted
	reserved  map[cluster.Ino]uint64 // bytes in reservations
	footprint [cluster.DiskClasses]uint64

	used map[QuotaKey]Usage
	refs map[QuotaKey]uint64

	metadataPosition uint64
}

// isQuotaKey reports whether a key under prefixUsage is one for checkQuotas.
func isQuotaKey(key []byte) bool {
	return len(key) > 1 && key[1] != usageVolume && key[1] <= usageMetadata
}

// checkQuotas verifies reservations, the tree of each inode, and that each counter equals a recount.
func (c *checker) checkQuotas() {
	k := quotaCheck{
		checker: c, quotas: map[QuotaKey]Quota{}, queue: map[cluster.Ino]uint64{}, reserved: map[cluster.Ino]uint64{},
		used: map[QuotaKey]Usage{}, refs: map[QuotaKey]uint64{},
	}
	c.each(prefixUsage, func(key, val []byte) {
		if isQuotaKey(key) && !k.load(key, val) {
			c.problem(Problem{Text: fmt.Sprintf("quota record %x is damaged", key)})
		}
	})
	k.recount()
	k.compare()
	if len(k.quotas) > 0 {
		k.checkEntries()
	}
}

func (k *quotaCheck) load(key, val []byte) (ok bool) {
	d := codec.NewDec(key[2:])
	switch id := d.Uint64(); key[1] {
	case usageQuotaState:
		fields := k.state.fields()
		ok = parseNumbers(val, fields[:]...)
	case usageUncounted:
		var q queuedDir
		q, ok = parseQueuedDir(val)
		k.queue[cluster.Ino(id)] = q.cookie
	case usageMetadata:
		ok = parseNumbers(val, &k.metadataPosition)
	case usageReserved:
		ok = id < cluster.DiskClasses && parseNumbers(val, &k.footprint[id])
	case usageDefault:
		_, ok = parseDefault(val)
		ok = ok && (id == uint64(QuotaUser) || id == uint64(QuotaGroup))
		k.defaults++
	case usageReservation:
		f, r, ok := parseReservation(key, val)
		if ok {
			k.checkReservation(key, f, r)
		}
		return ok
	default:
		name := QuotaKey{QuotaKind(key[1]), id}
		k.quotas[name], ok = parseQuota(name, val)
		k.used[name] = Usage{}
	}
	return ok && d.Done() == nil
}

func (k *quotaCheck) checkReservation(key []byte, f fileMap, r byteRange) {
	n, valid := k.inode(f.ino)
	if f.epoch != n.epoch {
		k.checkStale(n, f, key)
		return
	}
	k.reserved[f.ino] += r.end - r.off
	k.Ascend(appendExtentBound(nil, f, r.off+1), appendExtentBound(nil, f, maxOffset), func(key, val []byte) bool {
		_, end, _ := parseExtentKey(key)
		e, _ := decodeExtent(end, val)
		valid = valid && e.Off >= r.end
		return false
	})
	if !valid || r.end > n.Size {
		k.inodef(f.ino, "the reservation [%d, %d) is not a hole in the file", r.off, r.end)
	}
}

func (k *quotaCheck) tree(id uint64) Quota { return k.quotas[QuotaKey{QuotaTree, id}] }

func (k *quotaCheck) recount() {
	var footprint [cluster.DiskClasses]uint64
	k.each(prefixInode, func(_, val []byte) {
		n, err := decodeInode(val)
		if err != nil {
			return
		}
		if n.Reserved != k.reserved[n.Ino] {
			k.inodef(n.Ino, "records %d reserved bytes, its reservations have %d", n.Reserved, k.reserved[n.Ino])
		}
		if n.Reserved > 0 && validClass(n.Class) {
			footprint[n.Class.Disk] += Footprint(n.Class, n.Reserved)
		}
		if counted := uint64(n.Ino) < k.metadataPosition && n.quota.tree != 0; counted && n.quota.metadata != n.metadataBytes() {
			k.inodef(n.Ino, "is charged for %d bytes of metadata, but has %d", n.quota.metadata, n.metadataBytes())
		}
		c := n.charge()
		if c.tree == 0 {
			return
		}
		k.refs[QuotaKey{QuotaTree, c.tree}]++
		keys := []QuotaKey{{QuotaUser, uint64(c.uid)}, {QuotaGroup, uint64(c.gid)}}
		for id, depth := c.tree, 0; id != 0 && depth <= len(k.quotas); id, depth = k.tree(id).parent, depth+1 {
			keys = append(keys, QuotaKey{QuotaTree, id})
		}
		for _, key := range keys {
			k.used[key] = Usage{k.used[key].Bytes + c.Bytes, k.used[key].Inodes + c.Inodes}
		}
	})
	if footprint != k.footprint {
		k.problem(Problem{Text: fmt.Sprintf("reserved disk space is recorded as %v, but is %v", k.footprint, footprint)})
	}
}

func (k *quotaCheck) compare() {
	owners := k.defaults
	for _, q := range k.quotas {
		k.refs[QuotaKey{QuotaTree, q.parent}]++
		if q.Set && q.Kind != QuotaTree {
			owners++
		}
		if n, _ := k.inode(q.Dir); q.Dir != 0 && n.quota.tree != q.ID {
			k.inodef(q.Dir, "is the root of quota tree %d, but is not in it", q.ID)
		}
	}
	for key, used := range k.used {
		if q := k.quotas[key]; q.Used != used || q.refs != k.refs[key] {
			k.inodef(q.Dir, "the quota of %v %d records %+v and %d references; a recount gives %+v and %d", key.Kind, key.ID, q.Used, q.refs, used, k.refs[key])
		}
	}
	if k.state.owners != owners || k.state.queued != uint64(len(k.queue)) {
		k.problem(Problem{Text: fmt.Sprintf("%d user and group quotas and %d uncounted directories are recorded; there are %d and %d",
			k.state.owners, k.state.queued, owners, len(k.queue))})
	}
}

func (k *quotaCheck) checkEntries() {
	trash := trashIno(k.Reader)
	k.each(prefixDirent, func(key, val []byte) {
		dir, cookie, _ := parseDirentKey(key)
		e, err := decodeSlot(val)
		if last, queued := k.queue[dir]; err != nil || e.ino == 0 || dir == trash || queued && cookie > last {
			return
		}
		n, _ := k.inode(dir)
		if IsStandIn(&n.Attr) {
			return
		}
		want := n.quota.tree
		n, _ = k.inode(e.ino)
		got := n.quota.tree
		if q := k.tree(got); q.Dir == n.Ino {
			got = q.parent
		}
		if got != want && !n.quota.linked {
			k.inodef(e.ino, "is in quota tree %d, but its directory %d is in %d", got, dir, want)
		}
	})
}
