package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// This file has the reads with which a scan of a large tree avoids one lookup for each file.

// maxInodeGap is how many inodes a scan steps over rather than seeking again.
const maxInodeGap = 32

// InodesWithMetadata calls fn for those of some inodes that exist, with their index and the bytes that quotas
// count for their extended attributes and hard links. inos must be sorted, and may have duplicates. The
// attributes are valid during the call.
func (v View) InodesWithMetadata(inos []cluster.Ino, fn func(i int, a *cluster.Attr, metadata uint64)) {
	var n inode
	for first, end := 0, 0; first < len(inos); first = end {
		for end++; end < len(inos) && inos[end]-inos[end-1] <= maxInodeGap; {
			end++
		}
		i := first
		v.Ascend(appendInodeKey(nil, inos[first]), appendInodeKey(nil, inos[end-1]+1), func(key, val []byte) bool {
			for ino := keyIno(key); i < end && inos[i] <= ino; i++ {
				if inos[i] < ino {
					continue
				}
				var err error
				if n, err = decodeInode(val); err != nil {
					damaged("inode", uint64(ino))
				}
				fn(i, &n.Attr, n.metadataBytes())
			}
			return true
		})
	}
}

func extentsBound(ino cluster.Ino) []byte {
	return codec.AppendUint64([]byte{prefixExtent}, uint64(ino))
}

// NextWithOldData returns the first inode from first on of which snapshots hold old extents, or 0.
func (v View) NextWithOldData(first cluster.Ino) (ino cluster.Ino) {
	ascendHistory(v.Reader, extentsBound(first), []byte{prefixExtent + 1}, func(key []byte, _ SnapshotID, _ []byte) bool {
		ino = keyIno(key)
		return false
	})
	return ino
}

// OldBytes returns how many bytes of a file, which may be deleted, only snapshots hold. It counts
// one copy. Bytes that the old versions of several files share count for each.
func (v View) OldBytes(ino cluster.Ino) (total uint64) {
	const maxRemembered = 4096 // the versions of a range are close to each other
	uncounted := map[cluster.BlobID]uint64{}
	ascendHistory(v.Reader, extentsBound(ino), extentsBound(ino+1), func(key []byte, _ SnapshotID, val []byte) bool {
		_, e := mustParseExtent(key, val)
		n := uint64(e.Len)
		if !e.inline() {
			left, known := uncounted[e.Blob]
			if !known {
				b, _ := v.Blob(e.Blob)
				left = uint64(b.snapshotBytes())
			}
			if len(uncounted) == maxRemembered {
				clear(uncounted)
			}
			n = min(n, left)
			uncounted[e.Blob] = left - n
		}
		total += n
		return true
	})
	return total
}

// ReadDeleted is like ReadDir for the entries that dir has in snapshots, and whose inodes have no
// name any more. dir may be deleted itself. An inode can appear several times, and fn must accept
// further entries with the same cookie after it has returned false.
func (v View) ReadDeleted(dir cluster.Ino, after uint64, fn func(e *Dirent) bool) (eof bool) {
	more := true
	ascendHistory(v.Reader, appendDirentBound(nil, dir, after+1), appendDirentBound(nil, dir+1, 0), func(key []byte, _ SnapshotID, val []byte) bool {
		_, cookie, _ := parseDirentKey(key)
		if !more && cookie != after {
			return false
		}
		h := mustSlot(dir, cookie, val)
		if a, _ := v.Inode(h.ino); h.ino != 0 && a.Nlink == 0 {
			after, more = cookie, fn(&Dirent{Cookie: cookie, Ino: h.ino, Gen: h.gen, Type: h.typ, Name: string(h.name)}) && more
		}
		return true
	})
	return more
}
