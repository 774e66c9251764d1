package rcvwindow

import (
	"crypto/tls"
	"io"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// In this model of a link, flows share the rate in proportion to their windows.
func TestWindowsFillLinkWithShortQueue(t *testing.T) {
	for _, rate := range []float64{10e6, 125e6, 12.5e9} {
		for _, rtt := range []time.Duration{50 * time.Microsecond, maxRTT} {
			a, b, pipe := 0, 8<<20, rate*rtt.Seconds()
			for range 1000 {
				perByte := rate / max(pipe, float64(a+b))
				a, b = next(a, perByte*float64(a), rtt, 1448), next(b, perByte*float64(b), rtt, 1448)
			}
			if queue := (float64(a+b) - pipe) / rate; queue <= 0 || queue > 0.007 {
				t.Errorf("%g B/s, round trip %v: got a queue of %g s, want a full link and at most 7 ms", rate, rtt, queue)
			}
		}
	}
}

func TestLimitIsSetAndLifted(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	check(err)
	defer ln.Close()
	conn, err := net.Dial("tcp", ln.Addr().String())
	check(err)
	defer conn.Close()
	r := New(tls.Client(conn, nil)).(*reader)
	r.r, r.window = endless{}, 1<<20
	clampAfter := func(reads, size int) (window int) {
		for range reads {
			_, err := io.ReadFull(r, make([]byte, size))
			check(err)
		}
		check(r.socket.Control(func(fd uintptr) { window, err = unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_WINDOW_CLAMP) }))
		check(err)
		return window
	}
	if got := clampAfter(1, step); got != r.window {
		t.Errorf("after a large message: got a limit of %d, want %d", got, r.window)
	}
	if got := clampAfter(releaseAfter/MaxIdleRead, MaxIdleRead); got != unlimited {
		t.Errorf("after small messages: got a limit of %d, want none", got)
	}
}

type endless struct{}

func (endless) Read(p []byte) (int, error) { return len(p), nil }
