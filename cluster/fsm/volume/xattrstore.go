package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// stampedXattr is the last key byte of an extended attribute that has a stamp. The value
// cannot show that, because it may start with any byte.
const stampedXattr = 0xfe

func isStampedXattr(key []byte) bool { return key[0] == prefixXattr && key[len(key)-1] == stampedXattr }

// loadXattr returns an extended attribute, and the key to replace or delete it with.
// Attributes move only from the plain key to the stamped one, so a concurrent reader that
// looks in this order misses none.
func loadXattr(r fsm.Reader, ino cluster.Ino, name string) (key, val []byte, ok bool) {
	key = appendXattrKey(nil, ino, name)
	last := &key[len(key)-1]
	plain := *last
	for _, *last = range [...]byte{plain, stampedXattr} {
		if val, ok = r.Get(nil, key); ok {
			_, val = splitRecord(key, val)
			return key, val, true
		}
	}
	*last = plain
	return key, nil, false
}

// storeXattr writes the attribute for which loadXattr returned key.
func storeXattr(tx *fsm.Tx, key, val []byte) {
	if newestHorizon(tx).coversInode(key) && !isStampedXattr(key) {
		deleteVersioned(tx, nil, 0, key)
		key[len(key)-1] = stampedXattr
	}
	setVersioned(tx, nil, 0, key, val)
}

// dropXattrs deletes all attributes of an inode. maxXattrNames bounds their number.
func dropXattrs(tx *fsm.Tx, ino cluster.Ino) {
	lower := appendXattrBound(nil, ino)
	tx.Ascend(lower, codec.AppendUpper(nil, lower), func(key, _ []byte) bool {
		deleteVersioned(tx, nil, 0, key)
		return true
	})
}
