package sim

import (
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A client is an NFS client with its applications. It never crashes. It stays with its
// front-end, and moves to another only if that one is down and fenced. Only the
// retransmissions of a stream go to any node.
type client struct {
	w   *World
	n   int
	at  *node
	seq uint32 // of the last requests in its slots
	// A file that only this client writes, and its expected content.
	own     cluster.Ino
	content []byte
}

// answer is a front-end's reply.
type answer struct {
	err error
	ino cluster.Ino
}

// An operation is what a front-end does for a request. It may call early to reply with success at once.
type operation func(t *task, fe *frontEnd, early func()) answer

// ask runs an operation on the client's front-end. It returns false if the front-end died before
// it replied.
func (c *client) ask(t *task, do operation) (answer, bool) {
	to := c.connect(t)
	f, p := &future[answer]{task: t}, to.proc
	c.send(to, do, f.resolve)
	t.wait(0, func() bool { return f.set || !p.alive })
	return f.val, f.set
}

// connect waits until the client's front-end is up or may be replaced, and returns its node.
func (c *client) connect(t *task) *node {
	for !c.at.up {
		if c.at.fenced { // none of its commands can take effect now
			for _, n := range c.w.nodes {
				if n.up && !n.cut {
					c.at = n
					break
				}
			}
		}
		t.sleep(c.w.between(10*time.Millisecond, 300*time.Millisecond))
	}
	return c.at
}

// send starts an operation on a node's front-end. reply gets the answer, unless the front-end dies.
func (c *client) send(to *node, do operation, reply func(answer)) {
	fe, p := to.fe, to.proc
	c.w.after(c.w.between(20*time.Microsecond, 300*time.Microsecond), func() {
		if !p.alive {
			return
		}
		c.w.spawn(p, func(ft *task) {
			early := func() { reply(answer{}) }
			a := do(ft, fe, early)
			c.w.after(c.w.between(20*time.Microsecond, 300*time.Microsecond), func() {
				if p.alive {
					reply(a)
				}
			})
		})
	})
}

// run issues random operations until the simulation winds down.
func (c *client) run(t *task) {
	w := c.w
	c.create(t)
	for !w.settling {
		t.sleep(w.between(100*time.Microsecond, 10*time.Millisecond))
		switch k := w.rng.IntN(100); {
		case k < 54:
			c.writeOnce(t)
		case k < 62:
			c.streamOwn(t)
		case k < 68:
			c.streamShared(t)
		case k < 86:
			c.anyFile(t, func(t *task, fe *frontEnd, ino cluster.Ino) error { return fe.read(t, ino) })
		case k < 89:
			c.change(t, volume.Punch{Off: uint64(w.rng.IntN(maxFile)), Len: uint64(1 + w.rng.IntN(maxFile/2))})
		case k < 91:
			size := uint64(w.rng.IntN(maxFile))
			c.change(t, volume.SetAttr{Attr: cluster.SetAttr{Mask: cluster.SetSize, Size: size}, Open: true})
		case k < 93:
			c.change(t, volume.Clone{})
		case k < 96:
			c.remove(t)
		default:
			c.create(t)
		}
	}
	w.clientsDone++
}

// data returns the n bytes that an operation writes. They differ for each operation.
func data(op uint64, n int) []byte {
	p := make([]byte, n)
	x := op*0x9e3779b97f4a7c15 + 1
	for i := range p {
		x ^= x << 13
		x ^= x >> 7
		x ^= x << 17
		p[i] = byte(x >> 32)
	}
	return p
}

func (w *World) nextOp() uint64 {
	w.ops++
	return w.ops
}

// size picks the size of a write, which is often small and sometimes spans several blobs.
func (w *World) size() int {
	switch w.rng.IntN(4) {
	case 0:
		return 1 + w.rng.IntN(maxInline)
	case 1:
		return 1 + w.rng.IntN(3*maxBlob)
	}
	return maxInline + 1 + w.rng.IntN(maxBlob-maxInline)
}

// writeOnce writes to a shared file without an origin, and does not retransmit.
func (c *client) writeOnce(t *task) {
	w := c.w
	ino, ok := w.sharedFile()
	if !ok {
		return
	}
	n := w.size()
	call := w.newWrite(ino, uint64(w.rng.IntN(maxFile-n)), n)
	a, ok := c.ask(t, func(t *task, fe *frontEnd, early func()) answer {
		defer fe.use(ino)()
		return answer{err: fe.commitAlone(&write{writeCall: call, session: fe.session(t), task: t, early: early})}
	})
	if ok && a.err == nil {
		w.rules.checkAcknowledged(call.op)
		w.count.writes++
	}
}

func (c *client) make(t *task, name string) (cluster.Ino, bool) {
	a, ok := c.ask(t, func(t *task, fe *frontEnd, _ func()) answer {
		_, body, err := fe.propose(t, volume.Create{Dir: cluster.RootIno, Name: name, Type: cluster.TypeRegular, Gen: 7})
		if err != nil {
			return answer{err: err}
		}
		res, err := volume.DecodeCreateResult(body)
		return answer{err: err, ino: res.Attr.Ino}
	})
	return a.ino, ok && a.err == nil
}

// maxShared is how many files all clients work on.
const maxShared = 6

func (c *client) create(t *task) {
	if len(c.w.shared) >= maxShared {
		return
	}
	name := fmt.Sprintf("f%d", c.w.nextOp())
	if ino, ok := c.make(t, name); ok {
		c.w.shared = append(c.w.shared, sharedFile{ino, name})
	}
}

// A sharedFile is one that all clients work on.
type sharedFile struct {
	ino  cluster.Ino
	name string
}

// sharedFile picks a shared file. It occasionally picks a removed one, like a client that still
// has it open.
func (w *World) sharedFile() (cluster.Ino, bool) {
	if n := len(w.removed); n > 0 && w.oneIn(25) {
		return w.removed[w.rng.IntN(n)], true
	}
	if len(w.shared) == 0 {
		return 0, false
	}
	return w.shared[w.rng.IntN(len(w.shared))].ino, true
}

func (c *client) remove(t *task) {
	w := c.w
	if len(w.shared) < maxShared {
		return
	}
	i := w.rng.IntN(len(w.shared))
	f := w.shared[i]
	w.shared = append(w.shared[:i:i], w.shared[i+1:]...)
	const remembered = 3
	w.removed = append(w.removed[max(0, len(w.removed)-remembered+1):], f.ino)
	c.ask(t, func(t *task, fe *frontEnd, _ func()) answer {
		_, _, err := fe.propose(t, volume.Remove{Dir: cluster.RootIno, Name: f.name})
		return answer{err: err}
	})
}

// anyFile runs do on a random shared file.
func (c *client) anyFile(t *task, do func(t *task, fe *frontEnd, ino cluster.Ino) error) {
	ino, ok := c.w.sharedFile()
	if !ok {
		return
	}
	c.ask(t, func(t *task, fe *frontEnd, _ func()) answer {
		defer fe.use(ino)()
		return answer{err: do(t, fe, ino)}
	})
}

// change changes the extents of a shared file without new data.
func (c *client) change(t *task, b any) {
	c.anyFile(t, func(t *task, fe *frontEnd, ino cluster.Ino) error {
		var err error
		switch b := b.(type) {
		case volume.Punch:
			b.Ino = ino
			_, _, err = fe.propose(t, b)
		case volume.SetAttr:
			b.Ino = ino
			_, _, err = fe.propose(t, b)
		case volume.Clone:
			other, ok := c.w.sharedFile()
			if !ok || other == ino {
				return nil
			}
			b.Src, b.Dst = other, ino
			_, _, err = fe.propose(t, b)
		}
		return err
	})
}
