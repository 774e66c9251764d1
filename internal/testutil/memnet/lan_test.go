package memnet

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

var (
	addrA, addrB, addrC = netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("10.0.0.3")
	floating            = netip.MustParsePrefix("10.0.0.100/32")
)

// connect opens a connection to a listener that server has at addr, and returns both ends.
func connect(t *testing.T, client, server *Host, addr netip.Addr) (near, far net.Conn, err error) {
	t.Helper()
	at := netip.AddrPortFrom(addr, 1).String()
	ln, err := server.Listen(at)
	if err != nil {
		t.Fatal(err)
	}
	accepted := make(chan net.Conn, 1)
	go func() {
		c, _ := ln.Accept()
		accepted <- c
	}()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	near, err = client.Dial(ctx, at)
	_ = ln.Close()
	return near, <-accepted, err
}

// receive waits a second for one byte.
func receive(c net.Conn) error {
	_ = c.SetReadDeadline(time.Now().Add(time.Second))
	_, err := c.Read(make([]byte, 1))
	return err
}

// transfer sends one byte and waits for it.
func transfer(from, to net.Conn) error {
	if _, err := from.Write([]byte{1}); err != nil {
		return err
	}
	return receive(to)
}

func want(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func TestLinkFaults(t *testing.T) {
	const reset, refused = syscall.ECONNRESET, syscall.ECONNREFUSED
	silent, unanswered := os.ErrDeadlineExceeded, context.DeadlineExceeded
	for _, c := range []struct {
		fault                  Fault
		dial, dialBack         error
		request, repaired      error // on a connection from A
		requestToA, replyFromA error // on a connection from B
	}{
		{fault: Working, repaired: silent},
		{fault: Refuse, dial: refused, request: reset, repaired: reset},
		{fault: Drop, dial: unanswered, request: silent},
		{fault: Lose, dial: unanswered, dialBack: unanswered, request: silent, replyFromA: silent},
	} {
		t.Run(c.fault.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lan := NewLAN(1)
				a, b := lan.Boot(addrA), lan.Boot(addrB)
				out, outAtB, _ := connect(t, a, b, addrB)
				in, inAtA, _ := connect(t, b, a, addrA)
				lan.SetLink(addrA, addrB, c.fault)
				_, _, err := connect(t, a, b, addrB)
				want(t, "dialing B", err, c.dial)
				_, _, err = connect(t, b, a, addrA)
				want(t, "dialing A", err, c.dialBack)
				want(t, "a request to B", transfer(out, outAtB), c.request)
				want(t, "a request to A", transfer(in, inAtA), c.requestToA)
				want(t, "a reply from A", transfer(inAtA, in), c.replyFromA)
				lan.SetLink(addrA, addrB, Working)
				want(t, "the retransmission of the request to B", receive(outAtB), c.repaired)
			})
		})
	}
}

func TestHostEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := NewLAN(1)
		a, b, c := lan.Boot(addrA), lan.Boot(addrB), lan.Boot(addrC)
		toB, _, _ := connect(t, a, b, addrB)
		toC, _, _ := connect(t, a, c, addrC)
		b.Kill()
		want(t, "reading from a killed program", receive(toB), io.EOF)
		_, err := a.Dial(t.Context(), "10.0.0.2:1")
		want(t, "dialing a killed program", err, syscall.ECONNREFUSED)
		c.PowerOff()
		want(t, "a request to a host without power", transfer(toC, toC), os.ErrDeadlineExceeded)
		lan.Boot(addrC)
		want(t, "its retransmission after a reboot", receive(toC), syscall.ECONNRESET)
	})
}

func TestFloatingAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := NewLAN(1)
		a, b, c := lan.Boot(addrA), lan.Boot(addrB), lan.Boot(addrC)
		b.AddAddress(floating, time.Minute)
		_, _, err := connect(t, a, b, floating.Addr())
		want(t, "dialing an address that was not announced", err, context.DeadlineExceeded)
		b.Announce(floating.Addr())
		near, far, _ := connect(t, a, b, floating.Addr())
		want(t, "a request", transfer(near, far), nil)

		time.Sleep(time.Minute)
		if owner, ok := lan.Owner(floating.Addr()); ok {
			t.Errorf("%s still has the expired address", owner)
		}
		_ = far.Close()
		c.AddAddress(floating, time.Minute)
		c.Announce(floating.Addr())
		want(t, "waiting for a reply after a failover", receive(near), os.ErrDeadlineExceeded)
		c.Tickle(netip.MustParseAddrPort(near.RemoteAddr().String()), netip.MustParseAddrPort(near.LocalAddr().String()))
		want(t, "after a tickle", receive(near), syscall.ECONNRESET)
	})
}

func TestLoseMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := NewLAN(1)
		near, far, _ := connect(t, lan.Boot(addrA), lan.Boot(addrB), addrB)
		lan.LoseMessages(func(m Message) bool { return m.Reply })
		want(t, "the request", transfer(near, far), nil)
		want(t, "the reply", transfer(far, near), syscall.ECONNRESET)
	})
}

func TestWriteBlocksUntilRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lan := NewLAN(1)
		near, far, _ := connect(t, lan.Boot(addrA), lan.Boot(addrB), addrB)
		_, err := near.Write(make([]byte, bufferBytes))
		want(t, "filling the buffer", err, nil)
		_ = near.SetWriteDeadline(time.Now().Add(time.Second))
		_, err = near.Write([]byte{1})
		want(t, "writing to a full buffer", err, os.ErrDeadlineExceeded)
		_ = near.SetWriteDeadline(time.Time{})
		go func() {
			_, _ = near.Write([]byte{1})
			_ = near.Close()
		}()
		if data, err := io.ReadAll(far); err != nil || len(data) != bufferBytes+1 {
			t.Errorf("read %d bytes, %v", len(data), err)
		}
	})
}

// pair returns two hosts and a connection from the first to the second.
func pair(t *testing.T) (l *LAN, b *Host, near, far net.Conn) {
	t.Helper()
	l = NewLAN(1)
	a, b := l.Boot(addrA), l.Boot(addrB)
	near, far, err := connect(t, a, b, addrB)
	want(t, "dial", err, nil)
	return l, b, near, far
}

// TestLoseLarge checks that a large write holds up its connection until the link is repaired.
func TestLoseLarge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _, near, far := pair(t)
		l.SetLink(addrA, addrB, LoseLarge)
		want(t, "a small write", transfer(near, far), nil)
		_, _ = near.Write(make([]byte, SmallPacket+1))
		l.SetLink(addrA, addrC, Drop) // any change makes connections retransmit
		want(t, "a small write after a large one", transfer(near, far), os.ErrDeadlineExceeded)
		l.SetLink(addrA, addrB, Working)
		want(t, "after the repair", receive(far), nil)
	})
}

// TestSlow checks that a slow link delivers everything in order, and some of it late.
func TestSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _, near, far := pair(t)
		l.SetLink(addrA, addrB, Slow)
		began := time.Now()
		for i := range byte(100) {
			_, _ = near.Write([]byte{i})
		}
		_ = near.Close()
		got, err := io.ReadAll(far)
		took := time.Since(began)
		if err != nil || len(got) != 100 || !slices.IsSorted(got) || took < MaxDelay/2 || took > MaxDelay+time.Millisecond {
			t.Errorf("got %v, %v after %v", got, err, took)
		}
	})
}

// TestFreeze checks that a frozen host neither sends nor reads nor renews its address, and that
// its data arrives in both directions after the thaw.
func TestFreeze(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, b, near, far := pair(t)
		b.AddAddress(floating, time.Second)
		b.Announce(floating.Addr())
		b.Freeze()
		b.AddAddress(floating, time.Hour)
		read := make(chan error, 1)
		go func() { read <- transfer(near, far) }()
		want(t, "a write of the frozen host", transfer(far, near), os.ErrDeadlineExceeded)
		time.Sleep(time.Second)
		if _, held := l.Owner(floating.Addr()); held || len(read) > 0 {
			t.Errorf("the frozen host has its address: %v; its reads that have ended: %d", held, len(read))
		}
		b.Thaw()
		want(t, "the read that began during the freeze", <-read, os.ErrDeadlineExceeded)
		want(t, "the data for the thawed host", receive(far), nil)
		want(t, "the data of the thawed host", receive(near), nil)
	})
}
