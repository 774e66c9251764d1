package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// The first bytes of the keys. Integers in keys are big-endian, so that keys
// sort by number. The keys of prefixInode, prefixDirent, prefixXattr and
// prefixExtent are versioned (see version.go) and end with genSuffix.
const (
	prefixMirror     = 'F' // kind …: see mirror.go
	prefixJob        = 'A' // type 0 name
	prefixJobNote    = 'm' // job kind key: see jobnote.go
	prefixVolume     = 'V' // the volume record
	prefixInode      = 'I' // ino gen
	prefixDirent     = 'D' // parent cookie gen
	prefixXattr      = 'X' // ino name gen
	prefixExtent     = 'E' // ino [epoch] endOffset gen
	prefixBlob       = 'B' // blob
	prefixSetBlob    = 'R' // set blob
	prefixStranded   = 'l' // kind …: see stranded.go
	prefixGarbage    = 'G' // set blob
	prefixSet        = 'P' // set
	prefixClosedSet  = 'q' // set: see closedset.go
	prefixSetSize    = 'c' // set: see setsize.go
	prefixLock       = 'L' // ino start …
	prefixState      = 'O' // ino other
	prefixLayout     = 'Y' // ino client: pNFS write layouts
	prefixUnlinked   = 'U' // ino
	prefixUsage      = 'Q' // kind id
	prefixMark       = 'K' // ino: files that may need packing
	prefixWindow     = 'k' // list ino window: see windowmark.go
	prefixOwner      = 'M' // blob ino: the owners of a shared blob
	prefixThin       = 'T' // blob: underused blobs
	prefixToCode     = 'C' // blob: the encoding queue
	prefixConversion = 'J' // ino: a directory's conversion
	prefixSeal       = 'S' // id
	prefixHistory    = 'H' // key 0 death: old versions, for snapshots
	prefixSnapshot   = 'N' // kind …: see snapshotstore.go
	prefixParent     = 'p' // ino …: see parents.go
	prefixJunction   = 'j' // kind …: see junction.go
	prefixAudit      = 'a' // kind …: see audit.go
	prefixMigrant    = 'g' // migrant former: see migrant.go
	prefixTrash      = 't' // see trashstore.go
	prefixDeletion   = 'd' // kind …: see deletionlog.go
	prefixRecent     = 'w' // kind slot: see replay_buffered.go
	prefixRemote     = 'Z' // kind …: see object.go
)

// knownPrefixes has every prefix above. Check reports keys with any other prefix. A new
// prefix can be any unused byte that fsm.IsCorePrefix accepts; the capital letters are taken.
var knownPrefixes = [256]bool{
	prefixClosedSet: true, prefixSetSize: true,
	prefixJobNote:  true,
	prefixStranded: true,
	prefixMigrant:  true,
	prefixJunction: true,
	prefixMirror:   true, prefixJob: true, prefixVolume: true, prefixInode: true, prefixDirent: true,
	prefixXattr: true, prefixExtent: true, prefixBlob: true, prefixSetBlob: true, prefixGarbage: true,
	prefixSet: true, prefixLock: true, prefixState: true, prefixLayout: true, prefixUnlinked: true,
	prefixUsage: true, prefixMark: true, prefixOwner: true, prefixThin: true, prefixToCode: true,
	prefixConversion: true, prefixSeal: true, prefixHistory: true, prefixSnapshot: true, prefixRemote: true,
	prefixTrash: true, prefixDeletion: true,
	prefixAudit: true, prefixParent: true, prefixRecent: true, prefixWindow: true,
}

// genSuffix is constant, except for stampedXattr.
const genSuffix uint32 = ^uint32(0)

// genLen is the length of a key's generation.
const genLen = 4

// appendGen appends the generation that ends a versioned key.
func appendGen(dst []byte) []byte { return codec.AppendUint32(dst, genSuffix) }

func appendInodeKey(dst []byte, ino cluster.Ino) []byte {
	return appendGen(codec.AppendUint64(append(dst, prefixInode), uint64(ino)))
}

// parseInodeKey returns the inode number of an inode's key.
func parseInodeKey(key []byte) (cluster.Ino, bool) {
	d := codec.NewDec(key)
	if d.Uint8() != prefixInode {
		return 0, false
	}
	ino := cluster.Ino(d.Uint64())
	d.Uint32()
	return ino, d.Done() == nil
}

func appendDirentKey(dst []byte, dir cluster.Ino, cookie uint64) []byte {
	dst = codec.AppendUint64(append(dst, prefixDirent), uint64(dir))
	return appendGen(codec.AppendUint64(dst, cookie))
}

// appendDirentBound appends the smallest key of an entry of dir at or above
// cookie: a bound for Ascend.
func appendDirentBound(dst []byte, dir cluster.Ino, cookie uint64) []byte {
	dst = codec.AppendUint64(append(dst, prefixDirent), uint64(dir))
	return codec.AppendUint64(dst, cookie)
}

// parseDirentKey returns the directory and cookie of an entry's key.
func parseDirentKey(key []byte) (dir cluster.Ino, cookie uint64, ok bool) {
	d := codec.NewDec(key)
	if d.Uint8() != prefixDirent {
		return 0, 0, false
	}
	dir, cookie = cluster.Ino(d.Uint64()), d.Uint64()
	d.Uint32()
	return dir, cookie, d.Done() == nil
}

// appendXattrBound appends the key prefix of the extended attributes of ino.
func appendXattrBound(dst []byte, ino cluster.Ino) []byte {
	return codec.AppendUint64(append(dst, prefixXattr), uint64(ino))
}

// appendXattrKey appends the key of an extended attribute. A name may end
// in any byte; the generation's fixed length separates the two.
func appendXattrKey(dst []byte, ino cluster.Ino, name string) []byte {
	return appendGen(append(appendXattrBound(dst, ino), name...))
}

// parseXattrKey returns the inode and name of an extended attribute's key.
func parseXattrKey(key []byte) (ino cluster.Ino, name []byte, ok bool) {
	const head = 1 + 8
	if len(key) < head+genLen || key[0] != prefixXattr {
		return 0, nil, false
	}
	d := codec.NewDec(key[1:head])
	return cluster.Ino(d.Uint64()), key[head : len(key)-genLen], true
}

// The kinds of usage records.
const usageVolume uint8 = 0 // of the whole volume, id 0

func appendUsageKey(dst []byte, kind uint8, id uint64) []byte {
	return codec.AppendUint64(append(dst, prefixUsage, kind), id)
}
