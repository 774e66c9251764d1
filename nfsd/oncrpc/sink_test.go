package oncrpc

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/internal/quickio"
)

// A small socket buffer makes writes end within segments.
func TestSinkCompletesPartialWrites(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	out, err := net.DialTCP("tcp", nil, ln.Addr().(*net.TCPAddr))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	in, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	if err := out.SetWriteBuffer(4096); err != nil {
		t.Fatal(err)
	}
	received := make(chan []byte, 1)
	go func() {
		got, _ := io.ReadAll(in)
		received <- got
	}()
	var s sink
	s.init(out)
	var want []byte
	rnd := rand.NewChaCha8([32]byte{})
	for _, segment := range []int{101, 5003, 70001, quickio.MaxSize} {
		data := make([]byte, quickio.MaxSize)
		_, _ = rnd.Read(data)
		want = append(want, data...)
		if err := s.write(slices.Collect(slices.Chunk(data, segment)), len(data)); err != nil {
			t.Fatal(err)
		}
	}
	_ = out.CloseWrite()
	if got := <-received; !bytes.Equal(got, want) {
		t.Errorf("received %d bytes that differ from the %d written", len(got), len(want))
	}
	if s.write(net.Buffers{{1}}, 1) == nil {
		t.Error("a write after shutdown succeeded")
	}
}
