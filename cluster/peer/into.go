package peer

import (
	"bufio"
	"context"
	"fmt"
	"io"

	"github.com/hawserfs/hawser/cluster"
)

// An Into says where the bytes of an answer belong. They are read from the
// connection to there, without being copied once more.
type Into struct {
	// Before is how many bytes of the body come before them.
	Before int
	// Dst is where the others go, if there are exactly as many.
	Dst []byte
	// Done reports that they did. The response's body is what comes before them,
	// then; else it is the whole.
	Done bool
}

// CallInto is Call without a request body; but an answer's body that has the
// lengths of into goes there. Only services whose bodies their user checks have
// such answers. If an error is returned, Dst may have any bytes; it is not
// written to after CallInto has returned. So it may take a moment, where an
// answer that is arriving has to be stopped.
func (e *Endpoint) CallInto(ctx context.Context, addr string, s Service, g cluster.GroupID, into *Into, head []byte) (*Response, error) {
	into.Done = false
	if len(head) > MaxHead {
		return nil, fmt.Errorf("%w: %d bytes", ErrTooLarge, len(head))
	}
	h := header{typ: frameRequest, service: s, group: uint32(g)}
	if deadline, ok := ctx.Deadline(); ok {
		h.timeout = timeoutMillis(deadline)
	}
	c, err := e.connection(ctx, nil, addr, s)
	if err != nil {
		return nil, err
	}
	return c.call(ctx, nil, &h, into, head, nil, 0)
}

// fills returns the call whose answer begins with h, if its bytes are to go where
// the caller wants them. From then on the caller waits for fill.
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
	return k
}

// fill reads the rest of an answer to where its caller wants it, and ends the call,
// also where it returns an error.
func (c *clientConn) fill(r *bufio.Reader, h *header, k *call) error {
	rest := *h
	rest.bodyLen = uint32(k.into.Before)
	n := int(h.headLen) + sumSize + k.into.Before
	buf := newBuffer(n)
	_, err := io.ReadFull(r, buf.b[:n])
	var head, body []byte
	if err == nil {
		if head, body, err = rest.verify(buf.b[:n]); err == nil {
			_, err = io.ReadFull(r, k.into.Dst)
		}
	}
	if err != nil {
		c.fail(err)
	}
	slot := h.id & (1<<slotBits - 1)
	c.mu.Lock()
	c.filling = nil
	failed, weight := c.err, k.weight
	if failed == nil {
		c.calls[slot] = nil
	}
	c.mu.Unlock()
	if failed != nil {
		buf.Release()
		k.err = failed
	} else {
		c.release(slot, weight)
		k.status, k.into.Done = cluster.OK, true
		k.resp = Response{From: c.node, Head: head, Body: body, buf: buf}
	}
	k.done <- struct{}{}
	return err
}
