package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// An inode's arrival is when it last came to its place by a rename, a rollback or a migration. Rules count the
// ages of the inode, and of everything below it, from that time at the earliest. A directory's ctime cannot
// serve for this, because each new entry changes it.

// MaxRestartedAges bounds the inodes of one RestartAges.
const MaxRestartedAges = 256

// RestartAges sets the arrival of inodes to the command's time. It skips missing and immutable inodes.
//
// No read is recorded while a file's access time is in the future. The command therefore replaces such a time
// with the ctime. The arrival then stands for the reads so far, and the next read is recorded.
type RestartAges struct{ Inos []cluster.Ino }

func applyRestartAges(tx *fsm.Tx, _ *fsm.Envelope, c *RestartAges, dst []byte) ([]byte, cluster.Errno) {
	for _, ino := range c.Inos {
		n, ok := loadInode(tx, ino)
		if !ok || (View{Reader: tx}).Immutable(ino) {
			continue
		}
		n.arrive(tx)
		if n.Type == cluster.TypeRegular && n.Atime > tx.Time() {
			n.Atime = n.Ctime
		}
		storeInode(tx, &n)
	}
	return dst, cluster.OK
}

func (n *inode) arrive(tx *fsm.Tx) { n.arrived = max(n.arrived, tx.Time()) }

// Arrival returns the arrival of an inode, or 0 if it has none. For a directory, it also returns the parent.
func (v View) Arrival(ino cluster.Ino) (at cluster.Time, parent cluster.Ino) {
	n, _ := loadInode(v.Reader, ino)
	return n.arrived, n.Parent
}

// Kind returns KindRestartAges.
func (RestartAges) Kind() fsm.Kind { return KindRestartAges }

// AppendTo appends the command's encoding to dst.
func (c RestartAges) AppendTo(dst []byte) []byte { return appendIntegers(dst, c.Inos) }

func (c *RestartAges) decode(d *codec.Dec) { c.Inos = decodeIntegers[cluster.Ino](d, MaxRestartedAges) }
