package sim

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// maxStream is the number of slots in a client's session, and so of the WRITEs that it sends at once.
const maxStream = 6

// A streamed is a WRITE of a stream, with its final answer.
type streamed struct {
	*writeCall
	answered bool
	err      error
}

func (s *streamed) pending() bool { return !s.answered }

// streamShared writes a stream to a file that all clients change.
func (c *client) streamShared(t *task) {
	if ino, ok := c.w.sharedFile(); ok {
		c.stream(t, ino)
	}
}

// streamOwn writes a stream to the client's own file. The file must then hold exactly the writes
// that were acknowledged, so a WRITE that is lost or takes effect again shows in its content.
func (c *client) streamOwn(t *task) {
	w := c.w
	if c.own == 0 {
		c.own, _ = c.make(t, fmt.Sprintf("own-%d-%d", c.n, w.nextOp()))
		return
	}
	for _, s := range c.stream(t, c.own) {
		if s.err == nil {
			c.content = overwrite(c.content, s.off, s.data)
		}
	}
	if now, _ := w.rules.files[c.own].at(w.rules.front); !bytes.Equal(now, c.content) {
		w.failf("inode %d has another content than client %d was told (%d bytes, want %d)", c.own, c.n, len(now), len(c.content))
	}
}

func overwrite(dst []byte, off uint64, p []byte) []byte {
	if end := int(off) + len(p); end > len(dst) {
		dst = append(dst, make([]byte, end-len(dst))...)
	}
	copy(dst[off:], p)
	return dst
}

// stream sends adjacent WRITEs at once, and retransmits each until it has its answer. Some
// retransmissions go to another node, while the first node may still execute the calls.
func (c *client) stream(t *task, ino cluster.Ino) []*streamed {
	w, writes := c.w, c.newStream(ino)
	done := func() bool { return !slices.ContainsFunc(writes, (*streamed).pending) }
	patience := w.between(2*time.Millisecond, 40*time.Millisecond)
	for to := c.connect(t); ; patience = min(4*patience, time.Second) {
		for _, s := range writes {
			if s.pending() {
				c.transmit(t, to, s)
			}
		}
		if t.wait(patience, done) {
			return writes
		}
		if to = w.nodes[w.rng.IntN(nodes)]; !to.up {
			to = c.connect(t)
		}
	}
}

// newStream returns adjacent WRITEs, each as the next request of its slot.
func (c *client) newStream(ino cluster.Ino) (writes []*streamed) {
	w := c.w
	count, size := 2+w.rng.IntN(maxStream-1), maxBlob/(2+w.rng.IntN(4))
	first := w.rng.IntN(maxFile/size - count)
	c.seq++
	for slot := range count {
		call := w.newWrite(ino, uint64((first+slot)*size), size)
		call.origin = fsm.Origin{Session: [16]byte{byte(1 + c.n)}, Slot: uint32(slot), Seq: c.seq, Sum: uint32(call.op), Ordered: true}
		writes = append(writes, &streamed{writeCall: call})
	}
	return writes
}

// transmit sends a WRITE to a node once, and wakes t if a final answer arrives. The reply may be lost.
func (c *client) transmit(t *task, to *node, s *streamed) {
	w := c.w
	do := func(t *task, fe *frontEnd, early func()) answer { return answer{err: fe.write(t, s.writeCall, early)} }
	c.send(to, do, func(a answer) {
		if s.answered || errors.Is(a.err, cluster.EAGAIN) {
			return
		}
		if !w.calm && w.oneIn(20) {
			w.count.lostReplies++
			return
		}
		if a.err == nil {
			w.rules.checkAcknowledged(s.op)
			w.count.writes++
		}
		s.answered, s.err = true, a.err
		t.wake()
	})
}
