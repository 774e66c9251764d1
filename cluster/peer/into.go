package peer

import (
	"bufio"
	"context"
	"fmt"
	"io"

	"github.com/hawserfs/hawser/cluster"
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
// returns, so a cancelled call may wait briefly for a response that is arriving.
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

// fills returns the call whose response has the header h, if the body is to be read into the
// caller's memory. From then on the caller waits for fill.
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

// fill reads the rest of a response into the caller's memory. It completes the call even if it
// returns an error.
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
