package clientnet

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"syscall"
	"time"

	"github.com/hawserfs/hawser/internal/nfsprobe"
)

const (
	// connectTime limits the handshake of a call. It covers one retransmission.
	connectTime = 1500 * time.Millisecond
	// replyTime limits the wait for the reply after that.
	replyTime = 1500 * time.Millisecond
	// maxLate is how long after a timeout the caller must notice it. A later timeout shows only that the caller was not running.
	maxLate = 300 * time.Millisecond
)

// call makes an NFS call as a new client would, and checks the name in the reply. An empty name accepts any NFS server.
func (w *Watcher) call(ctx context.Context, local netip.Addr, remote netip.AddrPort, name string) ProbeResult {
	began := time.Now()
	dialing, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	conn, err := w.Dial(dialing, local, remote)
	if err != nil {
		if ctx.Err() != nil || time.Since(began) > connectTime+maxLate {
			return NotProbed
		}
		return dialResult(err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	began = time.Now()
	if err := conn.SetDeadline(began.Add(replyTime)); err != nil {
		return NotProbed
	}
	got, err := nfsprobe.Call(conn)
	switch {
	case err == nil && (name == "" || got == name):
		return Answered
	case err == nil, errors.Is(err, nfsprobe.ErrNotRPC):
		return Stranger
	case ctx.Err() != nil, time.Since(began) > replyTime+maxLate:
		return NotProbed
	}
	return Mute
}

// dialResult interprets the error of a connection. One that arises on this machine, such as a lack of descriptors, is no evidence.
func dialResult(err error) ProbeResult {
	timeout, ok := errors.AsType[net.Error](err)
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return Refused
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.EACCES), ok && timeout.Timeout():
		return Unanswered // firewalld's rejection is the first error in IPv4, and the second in IPv6
	}
	return NotProbed
}
