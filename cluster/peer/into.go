package peer

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/quickio"
)

// An Into is the destination for the end of a response body, which is read from the connection
// directly into it.
type Into struct {
	// Before is the number of bytes of the body that precede those for Dst.
	Before int
	// Dst receives the rest of the body, if that has exactly its length.
	Dst []byte
	// Done reports whether Dst was filled. If so, Response.Body has only the first Before bytes;
	// otherwise it has the whole body.
	Done bool
}

// CallInto is like Call without a request body, but reads a response body of the expected length
// into into.Dst. That applies only to services whose callers verify the bodies themselves.
//
// After an error, the contents of Dst are undefined. Dst is never written after CallInto
// returns. A cancelled call returns at once, even if its response has stopped halfway, and the
// connection stays usable.
func (e *Endpoint) CallInto(ctx context.Context, addr string, s Service, g cluster.GroupID, into *Into, head []byte) (*Response, error) {
	into.Done = false
	if len(head) > MaxHead {
		return nil, fmt.Errorf("%w: %d bytes", ErrTooLarge, len(head))
	}
	h := header{typ: frameRequest, service: s, group: uint32(g)}
	if deadline, ok := ctx.Deadline(); ok {
		h.timeout = timeoutMillis(deadline)
	}
	c, err := e.connection(ctx, nil, addr, e.slotFor(addr, s, len(into.Dst)))
	if err != nil {
		return nil, err
	}
	return c.call(ctx, nil, &h, into, head, nil, 0)
}

// A destination is the caller's memory that readLoop is filling. It is written only under the mutex,
// and nothing waits for the network meanwhile. So the caller can take it back at any time.
type destination struct {
	before, size int // Into.Before and the length of Into.Dst; only readLoop uses them

	mu   sync.Mutex
	rest []byte // the part that is not filled yet; empty once it is detached
}

// attach begins to fill into.Dst.
func (d *destination) attach(into *Into) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.before, d.size, d.rest = into.Before, len(into.Dst), into.Dst
}

// detach ends all writes to the memory.
func (d *destination) detach() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rest = nil
}

// readFrom fills the next bytes with read, which must not wait. It reads nothing once d is detached.
func (d *destination) readFrom(read func([]byte) (int, error)) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.rest) == 0 {
		return 0, nil
	}
	n, err := read(d.rest)
	d.rest = d.rest[n:]
	return n, err
}

// fills returns the call whose response has the header h, if the body is to be read into the
// caller's memory.
func (c *clientConn) fills(h *header) *call {
	if h.typ != frameResponse || cluster.Errno(h.status) != cluster.OK || h.flags&flagBodySum != 0 || h.bodyLen == 0 {
		return nil
	}
	slot := h.id & (1<<slotBits - 1)
	c.mu.Lock()
	defer c.mu.Unlock()
	if int(slot) >= len(c.calls) {
		return nil
	}
	k := c.calls[slot]
	if k == nil || k.id != h.id || k.abandoned || k.into == nil || int(h.bodyLen) != k.into.Before+len(k.into.Dst) {
		return nil
	}
	c.filling = k
	c.dst.attach(k.into)
	return k
}

// readDestination reads the bytes for c.dst, and discards those that arrive after it was detached.
func (c *clientConn) readDestination(r *bufio.Reader) error {
	for left := c.dst.size; left > 0; {
		n, err := c.readSome(r)
		if n == 0 && err == nil {
			n, err = r.Discard(left)
		}
		if err != nil {
			return err
		}
		left -= n
	}
	return nil
}

// readSome waits for input, and reads what has arrived into c.dst. Only a plain socket can wait
// without a buffer, so TLS passes through that of r.
func (c *clientConn) readSome(r *bufio.Reader) (n int, err error) {
	tcp, plain := c.conn.(*net.TCPConn)
	if !plain || r.Buffered() > 0 {
		if _, err := r.Peek(1); err != nil {
			return 0, err
		}
		return c.dst.readFrom(r.Read)
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return 0, err
	}
	waitErr := raw.Read(func(fd uintptr) bool {
		n, err = c.dst.readFrom(func(p []byte) (int, error) { return quickio.Read(fd, p[:min(len(p), quickio.MaxSize)]) })
		return err != syscall.EAGAIN
	})
	c.read.Add(int64(n))
	return n, cmp.Or(waitErr, err)
}

// fill reads the rest of a response into the caller's memory. It completes the call even if it
// returns an error. The caller may abandon the call meanwhile, so only c.dst refers to its memory.
func (c *clientConn) fill(r *bufio.Reader, h *header, k *call) error {
	rest := *h
	rest.bodyLen = uint32(c.dst.before)
	n := int(h.headLen) + sumSize + c.dst.before
	buf := newBuffer(n)
	_, err := io.ReadFull(r, buf.b[:n])
	var head, body []byte
	if err == nil {
		if head, body, err = rest.verify(buf.b[:n]); err == nil {
			err = c.readDestination(r)
		}
	}
	if err != nil {
		c.fail(err)
	}
	slot := h.id & (1<<slotBits - 1)
	c.mu.Lock()
	c.filling = nil
	c.dst.detach()
	failed, held, abandoned := c.err, k.held, k.abandoned
	if failed == nil {
		c.calls[slot] = nil
	}
	c.mu.Unlock()
	if failed == nil {
		c.release(slot, held)
	}
	switch {
	case abandoned:
		buf.Release()
		return err
	case failed != nil:
		buf.Release()
		k.err = failed
	default:
		k.status, k.into.Done = cluster.OK, true
		k.resp = Response{From: c.node, Head: head, Body: body, buf: buf}
	}
	k.done <- struct{}{}
	return err
}
