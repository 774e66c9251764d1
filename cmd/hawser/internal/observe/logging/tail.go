package logging

import (
	"bytes"
	"slices"
	"sync"
)

// tailSize is the number of bytes that a Tail keeps.
const tailSize = 1 << 20

// A Tail keeps the end of what is written to it. The zero value is ready for concurrent use.
type Tail struct {
	mu     sync.Mutex
	ring   []byte // grows to tailSize
	oldest int    // the index of the oldest byte
	lost   bool   // some bytes have been overwritten
}

// Write never fails.
func (t *Tail) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fits := min(len(p), tailSize-len(t.ring))
	t.ring = append(t.ring, p[:fits]...)
	for rest := p[fits:]; len(rest) > 0; {
		n := copy(t.ring[t.oldest:], rest)
		rest = rest[n:]
		t.oldest = (t.oldest + n) % tailSize
		t.lost = true
	}
	return len(p), nil
}

// Lines returns the lines whose beginnings the Tail still has.
func (t *Tail) Lines() []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	text := slices.Concat(t.ring[t.oldest:], t.ring[:t.oldest])
	if t.lost {
		_, text, _ = bytes.Cut(text, []byte("\n"))
	}
	return text
}
