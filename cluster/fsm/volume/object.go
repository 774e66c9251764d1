package volume

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// A remote blob is an ordinary blob, except that it has an Object instead of a replica set.
// Repair, scrub and the collector of the stores therefore never see one.

// One of these bytes follows prefixRemote in a key.
const (
	remoteObject   = 'p' // remote stored: an Object
	remoteGarbage  = 'g' // remote stored: an uploaded object to delete
	remoteUsage    = 'u' // remote 0: a RemoteUsage
	remoteQueue    = 'q' // 0 ino: a ColdFile
	remoteCounter  = 'n' // 0 0: the number of imported blobs so far
	remoteKeyFence = 'f' // 0 key: the log index of the last FenceKey
)

const (
	// ObjectChunk is how many bytes one checksum of an Object covers.
	ObjectChunk = 256 << 10
	// maxObjectName bounds a key, as S3 does, and an ETag.
	maxObjectName = 1024
)

// An ObjectSource names an object in a remote.
type ObjectSource struct {
	Remote cluster.RemoteID
	Key    string
	ETag   string // the imported version; empty for an offloaded blob
}

// An Object locates the bytes of a remote blob.
type Object struct {
	ObjectSource
	Offset  uint64   // of the blob in the object
	Len     uint32   // of the blob
	Sums    []uint32 // CRC32C of each ObjectChunk; nil for an imported blob until it is verified
	Corrupt bool     // the imported object did not match its ETag
	// KeyID, unless it is 0, names the key that an offloaded object is encrypted with. Len and
	// Sums describe the plaintext.
	KeyID cluster.KeyID
}

// Imported reports whether the object belongs to someone else.
func (o *Object) Imported() bool { return o.ETag != "" }

func (o *Object) blobKind() BlobKind {
	if o.Imported() {
		return Imported
	}
	return Offloaded
}

func (o *Object) valid() bool {
	if o.Remote == 0 || o.Key == "" || max(len(o.Key), len(o.ETag)) > maxObjectName || o.Len == 0 || o.Len > cluster.MaxBlob {
		return false
	}
	complete := len(o.Sums) == int(o.Len+ObjectChunk-1)/ObjectChunk
	if o.Imported() {
		return o.KeyID == 0 && (len(o.Sums) == 0 || complete)
	}
	return o.Offset == 0 && complete
}

func appendObject(dst []byte, o *Object) []byte {
	dst = codec.AppendString(codec.AppendString(codec.AppendUvarint(dst, uint64(o.Remote)), o.Key), o.ETag)
	dst = codec.AppendUvarint(codec.AppendUvarint(dst, o.Offset), uint64(o.Len))
	if dst = appendSums(dst, o.Sums); o.KeyID != 0 {
		dst = codec.AppendUint64(append(dst, byte(optionEncrypted)), uint64(o.KeyID))
	}
	return dst
}

func appendSums(dst []byte, sums []uint32) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(sums)))
	for _, sum := range sums {
		dst = codec.AppendUint32(dst, sum)
	}
	return dst
}

func decodeObject(d *codec.Dec) (o Object) {
	o.Remote, o.Key, o.ETag = cluster.RemoteID(d.Uvarint32()), d.String(maxObjectName), d.String(maxObjectName)
	o.Offset, o.Len = d.Uvarint(), d.Uvarint32()
	if o.Sums = decodeSums(d); optionEncrypted.take(d) {
		o.KeyID = cluster.KeyID(d.Uint64())
	}
	return o
}

func decodeSums(d *codec.Dec) (sums []uint32) {
	for range d.Count(4) {
		sums = append(sums, d.Uint32())
	}
	return sums
}

func parseObject(val []byte) (Object, bool) {
	d := codec.NewDec(val)
	o := decodeObject(&d)
	o.Corrupt = optionCorrupt.take(&d)
	return o, d.Done() == nil && o.valid()
}

func remoteKey(kind byte, remote cluster.RemoteID, id uint64) []byte {
	key := append(make([]byte, 0, 14), prefixRemote, kind)
	return codec.AppendUint64(codec.AppendUint32(key, uint32(remote)), id)
}

func parseRemoteKey(key []byte) (kind byte, remote cluster.RemoteID, id uint64, ok bool) {
	d := codec.NewDec(key[1:])
	kind, remote, id = d.Uint8(), cluster.RemoteID(d.Uint32()), d.Uint64()
	return kind, remote, id, d.Done() == nil
}

// ascendRemote calls fn for a remote's records of a kind with ids above after, until it returns false.
func ascendRemote(r fsm.Reader, kind byte, remote cluster.RemoteID, after uint64, fn func(id uint64, val []byte) bool) {
	r.Ascend(append(remoteKey(kind, remote, after), 0), append(remoteKey(kind, remote, ^uint64(0)), 0), func(key, val []byte) bool {
		_, _, id, _ := parseRemoteKey(key)
		return fn(id, val)
	})
}

func (b *Blob) objectKey() []byte { return remoteKey(remoteObject, b.Remote, uint64(b.Stored)) }

// storeObject makes o the location of b, under the id stored, and writes both records.
func storeObject(tx *fsm.Tx, b *Blob, stored cluster.BlobID, o *Object) {
	b.Kind, b.Set, b.Remote, b.Stored = o.blobKind(), 0, o.Remote, stored
	storeBlob(tx, b)
	tx.Set(b.objectKey(), appendObject(nil, o))
	addRemoteUsage(tx, b, int64(b.Len))
}

// dropObject forgets the location of a remote blob. Only an object that the cluster uploaded becomes garbage.
func dropObject(tx *fsm.Tx, b *Blob) {
	tx.Delete(b.objectKey())
	addRemoteUsage(tx, b, -int64(b.Len))
	if b.Kind == Offloaded {
		tx.Set(remoteKey(remoteGarbage, b.Remote, uint64(b.Stored)), appendGarbage(nil, garbage{tx.Index(), tx.Time()}))
	}
}

// Object returns the location of a remote blob, or false if b was moved or freed after it was read.
func (v View) Object(b *Blob) (Object, bool) {
	val, ok := v.Get(nil, b.objectKey())
	if !ok {
		return Object{}, false
	}
	return mustParseObject(uint64(b.Stored), val), true
}

func mustParseObject(stored uint64, val []byte) Object {
	o, ok := parseObject(val)
	if !ok {
		damaged("the object of blob", stored)
	}
	return o
}

// Objects calls fn for each blob in a remote, in the order of Blob.Stored, until it returns false.
func (v View) Objects(remote cluster.RemoteID, fn func(stored cluster.BlobID, o Object) bool) {
	ascendRemote(v.Reader, remoteObject, remote, 0, func(id uint64, val []byte) bool {
		return fn(cluster.BlobID(id), mustParseObject(id, val))
	})
}

// RemoteUsage is what a volume and its snapshots keep in a remote.
type RemoteUsage struct {
	Remote              cluster.RemoteID
	Offloaded, Imported uint64 // bytes
	Tier                bool   // a class has named the remote, so there may be uploads
}

func (u *RemoteUsage) add(kind BlobKind, bytes int64) {
	if kind == Imported {
		u.Imported = addClamped(u.Imported, bytes)
	} else {
		u.Offloaded = addClamped(u.Offloaded, bytes)
	}
}

func parseRemoteUsage(remote cluster.RemoteID, val []byte) (RemoteUsage, bool) {
	d := codec.NewDec(val)
	u := RemoteUsage{Remote: remote, Offloaded: d.Uvarint(), Imported: d.Uvarint(), Tier: d.Bool()}
	return u, d.Done() == nil
}

func loadRemoteUsage(r fsm.Reader, remote cluster.RemoteID) RemoteUsage {
	val, found := r.Get(nil, remoteKey(remoteUsage, remote, 0))
	u, ok := parseRemoteUsage(remote, val)
	if found && !ok {
		damaged("the usage of remote", uint64(remote))
	}
	return u
}

func storeRemoteUsage(tx *fsm.Tx, u RemoteUsage) {
	tx.Set(remoteKey(remoteUsage, u.Remote, 0), codec.AppendBool(appendNumbers(nil, &u.Offloaded, &u.Imported), u.Tier))
}

func addRemoteUsage(tx *fsm.Tx, b *Blob, bytes int64) {
	u := loadRemoteUsage(tx, b.Remote)
	u.add(b.Kind, bytes)
	storeRemoteUsage(tx, u)
}

// noteTier records that a class names a remote, unless that is 0.
func noteTier(tx *fsm.Tx, remote cluster.RemoteID) {
	if remote == 0 {
		return
	}
	if u := loadRemoteUsage(tx, remote); !u.Tier {
		u.Tier = true
		storeRemoteUsage(tx, u)
	}
}

// RemoteUsage lists every remote that the volume has ever used.
func (v View) RemoteUsage() (all []RemoteUsage) {
	v.Ascend([]byte{prefixRemote, remoteUsage}, []byte{prefixRemote, remoteUsage + 1}, func(key, val []byte) bool {
		_, remote, _, _ := parseRemoteKey(key)
		u, _ := parseRemoteUsage(remote, val) // Check reports a damaged one
		all = append(all, u)
		return true
	})
	return all
}

// UsesRemote reports whether the volume or a snapshot has data in a remote, objects to delete
// there, or a class that names it. It may read every inode.
func (v View) UsesRemote(remote cluster.RemoteID) bool {
	u := loadRemoteUsage(v.Reader, remote)
	used := u.Offloaded+u.Imported > 0
	if used || !u.Tier {
		return used
	}
	used = slices.ContainsFunc(v.Conversions(), func(c Conversion) bool { return c.State == Converting && c.Remote == remote })
	visit := func(_, val []byte) bool {
		n, _ := decodeInode(val)
		used = used || n.Class.Remote == remote
		return !used
	}
	first, last := appendInodeKey(nil, 0), appendInodeKey(nil, ^cluster.Ino(0))
	v.Ascend(first, last, visit)
	ascendHistory(v.Reader, first, last, func(key []byte, _ SnapshotID, val []byte) bool { return visit(key, val) })
	// A blob may have moved just before its class changed.
	for _, kind := range []byte{remoteObject, remoteGarbage} {
		ascendRemote(v.Reader, kind, remote, 0, func(uint64, []byte) bool {
			used = true
			return false
		})
	}
	return used
}
