package volume

import "github.com/hawserfs/hawser/cluster/fsm/codec"

// Optional fields end a stored inode: a varint with one bit for each field that is
// present, then those fields in the order of their bits. An inode without any has no
// varint either, and is readable at every feature level.
const (
	inodeHasSeal = 1 << iota

	knownInodeOptions = 1<<iota - 1
)

func appendInodeOptions(dst []byte, n *inode) []byte {
	if n.Seal == 0 {
		return dst
	}
	return codec.AppendUvarint(codec.AppendUvarint(dst, inodeHasSeal), n.Seal)
}

func decodeInodeOptions(d *codec.Dec, n *inode) {
	if d.Len() == 0 {
		return
	}
	present := d.Uvarint()
	if present == 0 || present&^knownInodeOptions != 0 {
		d.FailUnknown()
	}
	if present&inodeHasSeal != 0 {
		n.Seal = d.Uvarint()
	}
}
