package memnet

import (
	"context"
	"time"
)

// A freeze is the state of a host whose program does not run.
type freeze struct {
	thawed   chan struct{}
	deferred []func() // what the program has done meanwhile
}

// Freeze stops the host's program as far as the network can tell, like SIGSTOP. Its kernel still
// accepts connections and buffers data, and its floating addresses expire. The program's reads
// and dials block, and what it writes, closes and removes takes effect at Thaw.
func (h *Host) Freeze() {
	h.lan.mu.Lock()
	defer h.lan.mu.Unlock()
	h.frozen = &freeze{thawed: make(chan struct{})}
}

// Thaw lets the host's program continue. It gets to its connections in a random order, within
// a few milliseconds.
func (h *Host) Thaw() {
	h.lan.mu.Lock()
	defer h.lan.mu.Unlock()
	h.thaw()
}

func (h *Host) thaw() {
	f := h.frozen
	if f == nil {
		return
	}
	h.frozen = nil
	close(f.thawed)
	for _, do := range f.deferred {
		do()
	}
	for c := range h.lan.conns {
		if c.host == h {
			c.resumes = time.Now().Add(4 * h.lan.latency())
			c.wake()
		}
	}
}

// whenRunning calls do now, or at the thaw if the program is frozen.
func (h *Host) whenRunning(do func()) {
	if h.frozen != nil {
		h.frozen.deferred = append(h.frozen.deferred, do)
		return
	}
	do()
}

// awaitThaw returns when the host's program runs, or when ctx ends.
func (h *Host) awaitThaw(ctx context.Context) {
	h.lan.mu.Lock()
	f := h.frozen
	h.lan.mu.Unlock()
	if f == nil {
		return
	}
	select {
	case <-f.thawed:
	case <-ctx.Done():
	}
}
