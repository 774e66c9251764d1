// Package loopback gives test servers addresses that nothing else takes, even while a server is
// stopped.
//
// Once a port that the kernel chose on 127.0.0.1 is closed, any outgoing connection on the
// machine may get it as its source port. Each process therefore uses its own address in
// 127.0.0.0/8, from which no connection originates.
package loopback

import (
	"fmt"
	"net"
	"os"
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"
)

// IP returns this process's own address. On systems with a single loopback address, it returns
// that one.
func IP() string {
	if runtime.GOOS != "linux" {
		return "127.0.0.1"
	}
	pid := os.Getpid() // at most 22 bits
	return fmt.Sprintf("127.%d.%d.%d", 64+pid>>16&0x3f, pid>>8&0xff, pid&0xff)
}

// Any returns IP with port 0, so that the kernel chooses a port for the listener.
func Any() string { return net.JoinHostPort(IP(), "0") }

// Addr uses ports below the kernel's ephemeral range.
const firstPort, ports = 10000, 20000

var given atomic.Uint32

// Addr returns an unused address, a different one each time.
func Addr(t testing.TB) string {
	t.Helper()
	for range ports {
		addr := net.JoinHostPort(IP(), strconv.Itoa(firstPort+int(given.Add(1)%ports)))
		if ln, err := net.Listen("tcp", addr); err == nil {
			_ = ln.Close()
			return addr
		}
	}
	t.Fatal("no port is free on ", IP())
	return ""
}
