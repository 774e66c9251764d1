package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// Optional fields end a stored inode: a varint with one bit for each field that is
// present, then those fields in the order of their bits. An inode without any has no
// varint either, and is readable at every feature level.
const (
	inodeHasSeal = 1 << iota
	inodeHasQuota
	inodeHasReserved
	inodeHasImport
	inodeHasEpoch
	inodeIsDiscarded
	inodeIsCopy
	inodeHasArrival
	inodeHasMetadata
	inodeIsBinned
	inodeIsTrashed
	inodeWasBinned

	knownInodeOptions = 1<<iota - 1
)

func appendInodeOptions(dst []byte, n *inode) []byte {
	var high uint64 // the bits that do not fit in the varint's first byte
	if n.arrived != 0 {
		high |= inodeHasArrival
	}
	if n.quota.metadata != 0 {
		high |= inodeHasMetadata
	}
	if n.quota.binned != 0 {
		high |= inodeIsBinned
	}
	if n.trashed.root != 0 {
		high |= inodeIsTrashed
	}
	if n.binnedAt != 0 {
		high |= inodeWasBinned
	}
	if high == 0 && n.Seal == 0 && n.quota == (quotaMark{}) && n.Reserved == 0 && n.imported == (importMark{}) && n.epoch == 0 && !n.discarded && n.copied.State == 0 {
		return dst
	}
	present := len(dst)
	dst = codec.AppendUvarint(dst, high)
	if n.Seal != 0 {
		dst[present] |= inodeHasSeal
		dst = codec.AppendUvarint(dst, n.Seal)
	}
	if n.quota != (quotaMark{}) {
		dst[present] |= inodeHasQuota
		dst = appendFlags(codec.AppendUvarint(dst, n.quota.tree), n.quota.released, n.quota.linked)
	}
	if n.Reserved != 0 {
		dst[present] |= inodeHasReserved
		dst = codec.AppendUvarint(dst, n.Reserved)
	}
	if n.imported != (importMark{}) {
		dst[present] |= inodeHasImport
		dst = appendImportMark(dst, n.imported)
	}
	if n.epoch != 0 {
		dst[present] |= inodeHasEpoch
		dst = appendNumbers(dst, &n.epoch, &n.stale)
	}
	if n.discarded {
		dst[present] |= inodeIsDiscarded
	}
	if n.copied.State != 0 {
		dst[present] |= inodeIsCopy
		dst = codec.AppendUvarint(appendSourceMark(dst, n.copied.SourceMark), n.copied.change)
	}
	if n.arrived != 0 {
		dst = codec.AppendUint64(dst, uint64(n.arrived))
	}
	if n.quota.metadata != 0 {
		dst = codec.AppendUvarint(dst, n.quota.metadata)
	}
	if n.quota.binned != 0 {
		dst = codec.AppendUvarint(dst, n.quota.binned)
	}
	if n.trashed.root != 0 {
		dst = appendUvarints(dst, uint64(n.trashed.root), uint64(n.trashed.removed), uint64(n.trashed.names))
	}
	if n.binnedAt != 0 {
		dst = codec.AppendUvarint(dst, uint64(n.binnedAt))
	}
	return dst
}

func decodeInodeOptions(d *codec.Dec, n *inode) {
	if d.Len() == 0 {
		return
	}
	present := d.Uvarint()
	if present == 0 || present&^knownInodeOptions != 0 {
		d.FailUnknown()
	}
	n.discarded = present&inodeIsDiscarded != 0
	if present&inodeHasSeal != 0 {
		n.Seal = d.Uvarint()
	}
	if present&inodeHasQuota != 0 {
		n.quota.tree = d.Uvarint()
		n.quota.released, n.quota.linked = decodeFlags(d)
	}
	if present&inodeHasReserved != 0 {
		n.Reserved = d.Uvarint()
	}
	if present&inodeHasImport != 0 {
		n.imported = decodeImportMark(d)
	}
	if present&inodeHasEpoch != 0 {
		n.epoch, n.stale = d.Uvarint(), d.Uvarint()
	}
	if present&inodeIsCopy != 0 {
		n.copied = copyMark{decodeSourceMark(d), d.Uvarint()}
	}
	if present&inodeHasArrival != 0 {
		n.arrived = cluster.Time(d.Uint64())
	}
	if present&inodeHasMetadata != 0 {
		n.quota.metadata = d.Uvarint()
	}
	if present&inodeIsBinned != 0 {
		n.quota.binned = d.Uvarint()
	}
	if present&inodeIsTrashed != 0 {
		n.trashed = trashMark{cluster.Ino(d.Uvarint()), cluster.Time(d.Uvarint()), d.Uvarint32()}
	}
	if present&inodeWasBinned != 0 {
		n.binnedAt = cluster.Time(d.Uvarint())
	}
}
