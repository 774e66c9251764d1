package speedtest

import (
	"context"
	"errors"
	"math"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/slow"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestTransfer runs transfers on simulated parts of many speeds, with a fake clock. Each transfer must find its
// part's rate and keep its limits. No request may hold the part for 100 ms, the lowest floor of a slow disk or link.
func TestTransfer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for _, rate := range []float64{0.25, 3, 120, 5000} {
			var longest time.Duration
			began := time.Now()
			limits := transfer{bytes: limitBytes(math.MaxInt64), duration: diskTime}
			got, moved, err := limits.run(t.Context(), func(_, size int64) error {
				took := time.Duration(float64(size) / rate * 1e3)
				longest = max(longest, took)
				time.Sleep(took)
				return nil
			})
			must(t, err)
			took := time.Since(began)
			if math.Abs(got/rate-1) > 0.01 || moved > MaxBytes || took > diskTime+longest || longest >= 100*time.Millisecond {
				t.Errorf("at %v MB/s: got %v MB/s from %d bytes in %v, and a request of %v", rate, got, moved, took, longest)
			}
		}
	})
	if 3*diskTime > slow.Window*slow.Interval/4 {
		t.Error("a few tests of one disk in a row would fill the window of a verdict")
	}
}

// TestTransferFollowsThePart simulates a hard disk with a long latency, which becomes slow after 32 MiB.
// The requests must first grow to their largest size, and then shrink.
func TestTransferFollowsThePart(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const latency = 30 * time.Millisecond
		var largest, last int64
		limits := transfer{bytes: MaxBytes, duration: 3 * time.Second, latency: latency}
		_, _, err := limits.run(t.Context(), func(offset, size int64) error {
			perByte := 5 * time.Nanosecond
			if offset > 32<<20 {
				perByte *= 20
			}
			largest, last = max(largest, size), size
			time.Sleep(latency + time.Duration(size)*perByte)
			return nil
		})
		if err != nil || largest != maxRequest || last != 512<<10 {
			t.Errorf("the largest request had %d bytes, and the last %d (%v)", largest, last, err)
		}
	})
}

// watchChanges returns a function that reports whether a name in dir has been created, removed or renamed.
func watchChanges(t *testing.T, dir string) func() bool {
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	must(t, err)
	t.Cleanup(func() { _ = unix.Close(fd) })
	_, err = unix.InotifyAddWatch(fd, dir, unix.IN_CREATE|unix.IN_DELETE|unix.IN_MOVE)
	must(t, err)
	return func() bool {
		n, _ := unix.Read(fd, make([]byte, 4096))
		return n > 0
	}
}

// TestDiskNamesNoFile measures a directory that has a file. No name may appear at any moment, so that a
// crash can leave none, and the file must keep its contents.
func TestDiskNamesNoFile(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(dir+"/super", []byte("stored"), 0o600))
	changed := watchChanges(t, dir)
	speed, err := Disk(t.Context(), dir, 100_000, func(uint64) uint64 { return 0 })
	if err != nil || speed.Write <= 0 || speed.Read <= 0 {
		t.Errorf("got %+v, %v", speed, err)
	}
	if changed() {
		t.Error("the test has created or removed a name")
	}
	stored, err := os.ReadFile(dir + "/super")
	if string(stored) != "stored" {
		t.Errorf("the file has %q (%v)", stored, err)
	}
}

// TestDiskRefuses checks that a disk is not measured if its free space is needed, or after the caller has left.
func TestDiskRefuses(t *testing.T) {
	_, err := Disk(t.Context(), t.TempDir(), 1, func(size uint64) uint64 { return size })
	if err == nil || !strings.Contains(err.Error(), "free, and the test runs only with") {
		t.Errorf("a full disk: got %v", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = Disk(ctx, t.TempDir(), 1, func(uint64) uint64 { return 0 })
	if !errors.Is(err, context.Canceled) {
		t.Errorf("after a cancellation: got %v", err)
	}
}

// TestLink measures a simulated link of 2 MB/s with a round trip of 4 ms, with a fake clock. It must find both.
func TestLink(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		lan := memnet.NewLAN(1)
		boot := func(ip string, speed memnet.Speed) *peer.Endpoint {
			host := lan.Boot(netip.MustParseAddr(ip))
			host.SetSpeed(speed)
			e, err := peer.Listen(peer.Config{Self: cluster.NodeID(ip), Listen: ip + ":7420", Network: host})
			must(t, err)
			return e
		}
		from := boot("10.0.0.1", memnet.Speed{})
		defer from.Close()
		to := boot("10.0.0.2", memnet.Speed{Rate: 2e6, Delay: 2 * time.Millisecond})
		defer to.Close()
		got, err := Link(t.Context(), from, "10.0.0.2:7420", MaxBytes)
		if err != nil || got.Rate < 1.5 || got.Rate > 2.1 || got.RoundTrip < 4*time.Millisecond || got.RoundTrip > 7*time.Millisecond {
			t.Errorf("got %+v, %v", got, err)
		}
	})
}
