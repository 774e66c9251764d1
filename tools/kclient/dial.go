package kclient

import (
	"context"
	"net"
	"os"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"
)

// Dial connects from the lab's hub to IP:PORT.
func (l *Lab) Dial(ctx context.Context, addr string) (conn net.Conn, err error) {
	hub, err := os.Open("/run/netns/" + l.hub())
	if err != nil {
		return nil, err
	}
	defer hub.Close()
	var wg sync.WaitGroup
	wg.Go(func() {
		runtime.LockOSThread()
		var home *os.File
		if home, err = os.Open("/proc/thread-self/ns/net"); err != nil {
			return
		}
		defer home.Close()
		if err = unix.Setns(int(hub.Fd()), unix.CLONE_NEWNET); err == nil {
			conn, err = new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
		// A thread that stays locked exits, which kills the children that it started with Pdeathsig.
		if unix.Setns(int(home.Fd()), unix.CLONE_NEWNET) == nil {
			runtime.UnlockOSThread()
		}
	})
	wg.Wait()
	return conn, err
}
