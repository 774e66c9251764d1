package quickio

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"testing"
	"time"
)

func pair(t *testing.T) (a, b net.Conn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if a, err = net.Dial("tcp", l.Addr().String()); err == nil {
		b, err = l.Accept()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = a.Close(), b.Close() })
	return a, b
}

// The writer fills the socket, so some of its writes are partial.
func TestStreamArrivesWhole(t *testing.T) {
	a, b := pair(t)
	sent := make([]byte, 16<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
	go func() {
		defer a.Close()
		w := New(a)
		for rest, size := sent, 1; len(rest) > 0; size = (size*7 + 1) % (2 * MaxSize) {
			n, err := w.Write(rest[:min(size, len(rest))])
			if err != nil {
				t.Error(err)
				return
			}
			rest = rest[n:]
		}
	}()
	if got, err := io.ReadAll(New(b)); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("received %d of %d bytes, or different ones: %v", len(got), len(sent), err)
	}
}

func TestErrors(t *testing.T) {
	a, _ := pair(t)
	s, p := New(a), make([]byte, 1)
	if err := a.SetDeadline(time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
	for _, want := range []error{os.ErrDeadlineExceeded, net.ErrClosed} {
		if _, err := s.Read(p); !errors.Is(err, want) {
			t.Errorf("read: got %v, want %v", err, want)
		}
		if _, err := s.Write(p); !errors.Is(err, want) {
			t.Errorf("write: got %v, want %v", err, want)
		}
		_ = a.Close()
	}
}
