package peer

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestCallInto: the bytes of an answer of the lengths that are expected are where
// they belong, and of any other in the response.
func TestCallInto(t *testing.T) {
	a, b := listen(t, "a", nil), listen(t, "b", nil)
	const body = 1<<20 + 1000
	want := make([]byte, body)
	for i := range want {
		want[i] = byte(i * 7 >> 3)
	}
	serve := func(_ context.Context, req *Request) (Reply, error) {
		if len(req.Head) == 0 {
			return Reply{}, cluster.ENOBLOB
		}
		return Reply{Head: req.Head, Body: [][]byte{want[:500], want[500:]}}, nil
	}
	b.Handle(ServiceBlob, serve)
	b.Handle(ServicePropose, serve)
	for _, c := range []struct {
		name        string
		service     Service
		before, dst int
		done        bool
	}{
		{"all", ServiceBlob, 0, body, true},
		{"some before", ServiceBlob, 1000, body - 1000, true},
		{"nothing", ServiceBlob, body, 0, true},
		{"too long", ServiceBlob, 1000, body - 1001, false},
		{"too short", ServiceBlob, 1001, body, false},
		{"a body with a sum", ServicePropose, 1000, body - 1000, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			into := Into{Before: c.before, Dst: make([]byte, c.dst)}
			r, err := a.CallInto(t.Context(), b.Addr().String(), c.service, 0, &into, []byte("head"))
			if err != nil {
				t.Fatal(err)
			}
			defer r.Release()
			got := bytes.Clone(r.Body)
			if into.Done {
				got = append(got, into.Dst...)
			} else if bytes.ContainsFunc(into.Dst, func(r rune) bool { return r != 0 }) {
				t.Error("it was written to")
			}
			if into.Done != c.done || !bytes.Equal(got, want) || string(r.Head) != "head" {
				t.Errorf("done: %v, %d bytes, head %q", into.Done, len(got), r.Head)
			}
		})
	}
	into := Into{Dst: make([]byte, 8)}
	if _, err := a.CallInto(t.Context(), b.Addr().String(), ServiceBlob, 0, &into, nil); err != cluster.ENOBLOB || into.Done {
		t.Errorf("an error: %v", err)
	}
}

// TestCallIntoEnds: once the call has returned, nothing is written to the caller's
// memory, when it is cancelled or the connection fails with half of an answer there.
func TestCallIntoEnds(t *testing.T) {
	const size = 1 << 20
	for _, c := range []struct {
		name string
		then func(net.Conn, context.CancelFunc)
		want error // nil: all of it came
	}{
		{"cancelled, and it goes on", func(conn net.Conn, cancel context.CancelFunc) {
			cancel()
			time.Sleep(20 * time.Millisecond)
			_, _ = conn.Write(make([]byte, size/2))
		}, nil},
		{"cancelled, and it stops", func(_ net.Conn, cancel context.CancelFunc) { cancel() }, context.Canceled},
		{"cut off", func(conn net.Conn, _ context.CancelFunc) { _ = conn.Close() }, ErrConnection},
		{"another sum", nil, ErrConnection},
	} {
		t.Run(c.name, func(t *testing.T) {
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			defer ln.Close()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			ended, quit := make(chan struct{}), make(chan struct{})
			go func() {
				defer close(ended)
				conn, err := ln.Accept()
				if err != nil {
					return
				}
				defer conn.Close()
				if _, err := readHello(conn); err != nil {
					return
				}
				answer := hello{version: 1, use: useAnswer, calls: 16, bytes: 64 << 20, node: "half"}
				_, _ = conn.Write(answer.append(nil))
				var b [headerSize]byte
				var h header
				if _, err := conn.Read(b[:]); err != nil || h.parse(&b) != nil {
					return
				}
				f := newFrame(&header{typ: frameResponse, service: ServiceBlob, id: h.id}, []byte("head"), [][]byte{make([]byte, size)})
				if c.then == nil {
					f.small[len(f.small)-1] ^= 1
				}
				_, _ = conn.Write(f.small)
				_, _ = conn.Write(make([]byte, size/2))
				time.Sleep(20 * time.Millisecond)
				if c.then != nil {
					c.then(conn, cancel)
				}
				<-quit
			}()
			a := listen(t, "a", nil)
			into := Into{Dst: bytes.Repeat([]byte{7}, size)}
			begin := time.Now()
			r, err := a.CallInto(ctx, ln.Addr().String(), ServiceBlob, 0, &into, nil)
			took := time.Since(begin)
			for i := range into.Dst { // ours again
				into.Dst[i] = 9
			}
			close(quit)
			<-ended
			time.Sleep(10 * time.Millisecond)
			if i := bytes.IndexFunc(into.Dst, func(r rune) bool { return r != 9 }); i >= 0 {
				t.Errorf("byte %d was written to afterwards", i)
			}
			// Where the machine is busy it may be cancelled before anything has come.
			early := ctx.Err() != nil && errors.Is(err, context.Canceled)
			if !early && (c.want != nil && !errors.Is(err, c.want) || c.want == nil && err != nil) {
				t.Errorf("%v, want %v", err, c.want)
			}
			if err == nil {
				r.Release()
			}
			testtier.Limit(t, "the call", took, 5*time.Second)
		})
	}
}

// socketPair returns the two ends of a TCP connection.
func socketPair() (a, b net.Conn) {
	ln := must(net.Listen("tcp", "127.0.0.1:0"))
	defer ln.Close()
	return must(net.Dial("tcp", ln.Addr().String())), must(ln.Accept())
}

// callInto starts a call on c, and returns the channel of its result.
func callInto(ctx context.Context, c *clientConn, dst []byte) <-chan error {
	result := make(chan error, 1)
	go func() {
		r, err := c.call(ctx, nil, &header{typ: frameRequest, service: ServiceBlob}, &Into{Dst: dst}, nil, nil, 0)
		if err == nil {
			r.Release()
		}
		result <- err
	}()
	return result
}

// callsOver returns a connection for calls over conn, which sends no pings.
func callsOver(t *testing.T, conn net.Conn) *clientConn {
	e := listen(t, "a", func(c *Config) { c.PingInterval = time.Hour })
	c, _ := newClientConn(e, new(connSlot), "b", conn, &hello{calls: 1, bytes: 64 << 20})
	return c
}

// TestCallIntoDetaches cancels a call whose response has stopped halfway. The call must return, the
// rest of the response must not reach its memory, and the connection must serve the next call.
func TestCallIntoDetaches(t *testing.T) {
	const size = 1 << 20
	for name, pair := range map[string]func() (a, b net.Conn){"socket": socketPair, "buffered, as with TLS": net.Pipe} {
		t.Run(name, func(t *testing.T) {
			near, far := pair()
			defer far.Close()
			c, requests := callsOver(t, near), bufio.NewReader(far)
			respond := func(body []byte) {
				var h header
				if _, _, _, err := readFrame(requests, &h); err != nil {
					t.Fatal(err)
				}
				f := newFrame(&header{typ: frameResponse, service: ServiceBlob, id: h.id}, nil, [][]byte{make([]byte, size)})
				must(far.Write(append(f.small, body...)))
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			first, second := make([]byte, size), make([]byte, size)
			result := callInto(ctx, c, first)
			respond(bytes.Repeat([]byte{1}, size/2))
			testtier.Eventually(t, "half of the response", func() bool { return c.read.Load() > size/2 })
			cancel()
			if err := <-result; !errors.Is(err, context.Canceled) {
				t.Fatalf("got %v, want the context's error", err)
			}
			clear(first)
			must(far.Write(bytes.Repeat([]byte{1}, size/2)))

			result = callInto(t.Context(), c, second)
			respond(bytes.Repeat([]byte{2}, size))
			if err := <-result; err != nil || bytes.Count(second, []byte{2}) != size {
				t.Errorf("the next call got wrong bytes, or error %v", err)
			}
			if bytes.Contains(first, []byte{1}) {
				t.Error("the memory was written after the call had returned")
			}
		})
	}
}

// TestCallIntoFullSocket checks that a cancelled call returns although its request cannot be written.
func TestCallIntoFullSocket(t *testing.T) {
	near, far := net.Pipe()
	defer far.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	result := callInto(ctx, callsOver(t, near), make([]byte, 1))
	must(far.Read(make([]byte, 1)))
	cancel()
	testtier.Eventually(t, "the end of the call", func() bool { return len(result) > 0 })
}
