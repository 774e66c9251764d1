package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// FeatureKeptStamps lets a commit of buffered writes keep the ctime and the change attribute that clients have seen.
var FeatureKeptStamps = fsm.Feature{Name: "commits that keep a file's ctime and change attribute", Level: cluster.Level8}

// ChangeShift is the number of bits that the change attribute of clients has below a log index. Releases up to 0.6 count buffered writes in them.
const ChangeShift = 16

// ShownChange returns the change attribute that clients see for a stored inode that no seal has marked.
func ShownChange(a *cluster.Attr) uint64 {
	if a.Kept.Change != 0 {
		return a.Kept.Change
	}
	return a.Change << ChangeShift
}

// UnsealedChange returns the change attribute that clients see for a stored inode that is not under an
// active seal. A seal's id is a log index, so the value grows with each seal and each later change.
func UnsealedChange(a *cluster.Attr) uint64 {
	if a.Seal == 0 {
		return ShownChange(a)
	}
	return max(a.Change, a.Seal)<<ChangeShift + 1
}

// A KeptStamp is what a front-end has shown for buffered writes, and asks their commit to keep. The
// front-end guarantees that no node has shown these values for other contents. Only releases 0.5 and 0.6 send one.
type KeptStamp struct {
	Seen   uint64       // Attr.Change of the stored file to which the writes were added
	Ctime  cluster.Time // 0: the commit keeps nothing
	Change uint64       // as clients see it; 0: the commit keeps only the ctime
}

// keep gives n, which a commit has just changed from old, the values of k. It leaves the commit's own
// values if clients could otherwise miss a change.
func (k *KeptStamp) keep(tx *fsm.Tx, old *cluster.Attr, n *inode) {
	writer := tx.Envelope().Writer
	// An earlier commit of the same writer had to pass this check too, so it hides no other change.
	unchanged := old.Change <= k.Seen || old.Kept.Writer == writer
	// A sealed file shows its ctime plus one.
	noticeable := k.Ctime != old.Ctime && k.Ctime != old.Ctime+1
	if k.Ctime == 0 || !unchanged || !noticeable || n.Seal != 0 {
		return
	}
	n.Ctime, n.Kept.Writer = k.Ctime, writer
	if k.Change > UnsealedChange(old) && k.Change>>ChangeShift < tx.Index() {
		n.Kept.Change = k.Change
	}
}

func (k *KeptStamp) appendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, k.Seen)
	dst = codec.AppendUint64(dst, uint64(k.Ctime))
	return codec.AppendUvarint(dst, k.Change)
}

func (k *KeptStamp) decode(d *codec.Dec) {
	k.Seen, k.Ctime, k.Change = d.Uvarint(), cluster.Time(d.Uint64()), d.Uvarint()
	if k.Ctime == 0 {
		d.Fail()
	}
}
