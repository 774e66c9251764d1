package volume

import (
	"cmp"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// defaultRemoteAfter is how many seconds new data stays local if Class.RemoteAfter is 0.
// Logs replay with it, so it must not change.
const defaultRemoteAfter = 3600

// A ColdFile is a queued file whose class has a remote, and which may have data elsewhere.
type ColdFile struct {
	Ino   cluster.Ino
	Index uint64       // of the command that last queued it
	Due   cluster.Time // when its data is to move
}

func coldKey(ino cluster.Ino) []byte { return remoteKey(remoteQueue, 0, uint64(ino)) }

func parseColdFile(ino uint64, val []byte) (ColdFile, bool) {
	d := codec.NewDec(val)
	f := ColdFile{Ino: cluster.Ino(ino), Index: d.Uvarint(), Due: cluster.Time(d.Varint())}
	return f, d.Done() == nil
}

func (n *inode) queueCold(tx *fsm.Tx, seconds uint32) {
	putColdFile(tx, n.Ino, n.Ctime+cluster.Time(seconds)*1e9)
}

func putColdFile(tx *fsm.Tx, ino cluster.Ino, due cluster.Time) {
	tx.Set(coldKey(ino), codec.AppendVarint(codec.AppendUvarint(nil, tx.Index()), int64(due)))
}

// queueWritten queues a file whose extents changed, if its class has a remote.
func (n *inode) queueWritten(tx *fsm.Tx) {
	if n.Class.Remote != 0 {
		n.queueCold(tx, cmp.Or(n.Class.RemoteAfter, defaultRemoteAfter))
	}
}

// requeue updates the queue for a file that is about to get a class.
func (n *inode) requeue(tx *fsm.Tx, to cluster.Class) {
	switch {
	case to.Remote == n.Class.Remote && to.RemoteAfter == n.Class.RemoteAfter:
	case to.Remote == 0:
		tx.Delete(coldKey(n.Ino))
	default:
		n.queueCold(tx, to.RemoteAfter)
	}
}

// ColdFiles returns up to n queued files with inode numbers above after.
func (v View) ColdFiles(after cluster.Ino, n int) (page []ColdFile) {
	ascendRemote(v.Reader, remoteQueue, 0, uint64(after), func(ino uint64, val []byte) bool {
		f, ok := parseColdFile(ino, val)
		if !ok {
			damaged("cold file", ino)
		}
		page = append(page, f)
		return len(page) < n
	})
	return page
}

// DequeueCold takes files off the queue, except those that were queued again after their Index.
type DequeueCold struct{ Files []Mark }

// Kind returns KindDequeueCold.
func (DequeueCold) Kind() fsm.Kind { return KindDequeueCold }

// AppendTo appends the command's encoding to dst.
func (c DequeueCold) AppendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(c.Files)))
	for _, f := range c.Files {
		dst = codec.AppendUvarint(codec.AppendUvarint(dst, uint64(f.Ino)), f.Index)
	}
	return dst
}

func (c *DequeueCold) decode(d *codec.Dec) {
	for range d.Count(2) {
		c.Files = append(c.Files, Mark{Ino: cluster.Ino(d.Uvarint()), Index: d.Uvarint()})
	}
}

func applyDequeueCold(tx *fsm.Tx, _ *fsm.Envelope, c *DequeueCold, dst []byte) ([]byte, cluster.Errno) {
	for _, m := range c.Files {
		val, _ := tx.Get(nil, coldKey(m.Ino))
		if f, ok := parseColdFile(uint64(m.Ino), val); ok && f.Index == m.Index {
			tx.Delete(coldKey(m.Ino))
		}
	}
	return dst, cluster.OK
}
