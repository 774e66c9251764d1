package peer

import (
	"context"
	"errors"
	"io"
	"net/netip"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
)

var ipA, ipB = netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")

// lanPair opens the secure endpoints a and b on a simulated LAN, and returns b's host too.
func lanPair(t *testing.T) (lan *memnet.LAN, a, b *Endpoint, hostB *memnet.Host) {
	lan = memnet.NewLAN(1)
	ca, cb := credentials(t)
	hostB = lan.Boot(ipB)
	a = listen(t, "a", func(c *Config) { c.Network, c.Security, c.Listen = lan.Boot(ipA), ca, "10.0.0.1:7420" })
	b = listen(t, "b", func(c *Config) { c.Network, c.Security, c.Listen = hostB, cb, "10.0.0.2:7420" })
	b.Handle(ServiceBlob, echo)
	return lan, a, b, hostB
}

// TestProbeFindsLostLargePackets drops large packets in one direction. A probe must still connect
// with TLS, and only its full-size message in that direction must be lost.
func TestProbeFindsLostLargePackets(t *testing.T) {
	for _, outbound := range []bool{true, false} {
		bubble.Test(t, func(t *testing.T) {
			lan, a, b, _ := lanPair(t)
			from, to, passes, fails := ipA, ipB, (*Probe).ReceiveFullSize, (*Probe).SendFullSize
			if !outbound {
				from, to, passes, fails = to, from, fails, passes
			}
			lan.SetLink(from, to, memnet.LoseLarge)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			probe := must(a.DialProbe(ctx, b.Addr().String()))
			defer probe.Close()
			if err := passes(probe, ctx); err != nil {
				t.Errorf("in the working direction: %v", err)
			}
			if err := fails(probe, ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("from %s to %s: %v", from, to, err)
			}
		})
	}
}

// TestTraffic checks that a large call proves its link once, and that a lost one shows as a stall.
func TestTraffic(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		lan, a, b, _ := lanPair(t)
		call := func() {
			response, err := a.Call(t.Context(), b.Addr().String(), ServiceBlob, 0, nil, padding)
			if err == nil {
				response.Release()
			}
		}
		expect := func(want Traffic) {
			t.Helper()
			time.Sleep(100 * time.Millisecond)
			if got := a.Traffic()["b"]; got != want {
				t.Errorf("got %+v, want %+v", got, want)
			}
		}
		call()
		call() // the other connection for blobs
		expect(Traffic{SentFullSize: true, ReceivedFullSize: true})
		lan.SetLink(ipA, ipB, memnet.LoseLarge)
		go call()
		expect(Traffic{})
		expect(Traffic{Stalled: true})
	})
}

// TestSegments checks that the kernel's counters of a real connection are reported once.
func TestSegments(t *testing.T) {
	slow := func(c *Config) { c.PingInterval = time.Hour }
	a, b := listen(t, "a", slow), listen(t, "b", slow)
	const pings = 20
	for range pings {
		if err := a.Ping(t.Context(), b.Addr().String()); err != nil {
			t.Fatal(err)
		}
	}
	first, second := a.Segments()["b"], a.Segments()["b"]
	if first.Sent < pings || second.Sent != second.Resent {
		t.Errorf("counted %+v, and then %+v", first, second)
	}
}

// TestStreamOutlastsOnlyLiveNode lets a stream wait for a node that is slow, and then freezes that
// node. The stream must stay open until the freeze, and end soon after it.
func TestStreamOutlastsOnlyLiveNode(t *testing.T) {
	for name, x := range map[string]struct {
		request bool
		reply   string // what the node sends before it falls silent
	}{"no reply": {false, ""}, "half a reply": {true, "half"}} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				_, a, b, host := lanPair(t)
				streams := b.Streams(1)
				conn := must(a.dialStream(t.Context(), b.Addr().String(), 1, x.request))
				must(conn.Write([]byte("request")))
				must(io.WriteString(must(streams.Accept()), x.reply))
				ended := make(chan time.Time)
				go func() {
					_, _ = io.Copy(io.Discard, conn)
					ended <- time.Now()
				}()
				time.Sleep(time.Minute)
				host.Freeze()
				defer host.Thaw()
				frozen := time.Now()
				select {
				case at := <-ended:
					if at.Before(frozen) {
						t.Errorf("the stream ended %v before the freeze", frozen.Sub(at))
					}
				case <-time.After(15 * time.Second):
					t.Error("the stream still waits")
					_ = conn.Close()
					<-ended
				}
			})
		})
	}
}

// TestBlockedStreamWriteFails writes to a stream whose other end never reads.
func TestBlockedStreamWriteFails(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, a, b, _ := lanPair(t)
		b.Streams(1)
		conn := must(a.DialStream(t.Context(), b.Addr().String(), 1))
		began := time.Now()
		_ = conn.SetWriteDeadline(began.Add(time.Minute))
		for err := error(nil); err == nil; {
			_, err = conn.Write(padding)
		}
		if took := time.Since(began); took < stalledTicks*time.Second || took > 15*time.Second {
			t.Errorf("the write failed after %v", took)
		}
	})
}

// TestReplyWaitsForSlowReader writes a reply that the dialer does not read, as when the output of a
// relayed command goes to a pager. The write must wait until the dialer freezes, and fail soon after.
func TestReplyWaitsForSlowReader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, a, b, host := lanPair(t)
		streams := a.Streams(1)
		defer must(b.DialRequest(t.Context(), a.Addr().String(), 1)).Close()
		conn := must(streams.Accept())
		defer conn.Close()
		failed := make(chan struct{})
		go func() {
			defer close(failed)
			for err := error(nil); err == nil; {
				_, err = conn.Write(padding)
			}
		}()
		select {
		case <-failed:
			t.Fatal("the write has failed although the dialer runs")
		case <-time.After(time.Minute):
		}
		host.Freeze()
		defer host.Thaw()
		select {
		case <-failed:
		case <-time.After(15 * time.Second):
			t.Error("the write still waits")
		}
	})
}
