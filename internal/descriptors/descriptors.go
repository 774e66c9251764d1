// Package descriptors keeps clients from using up the file descriptors that storage and peers need.
//
// The kernel gives each new file the lowest free number below the process's limit. A client's
// connection is kept only if its number lies below a reserve at the top of that range. Clients thus
// never hold a descriptor of the reserve, and nothing has to be counted. The limit belongs to the
// process, and so does the state of this package.
package descriptors

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// maxReserve is the size of the reserve, unless that is more than a third of the limit.
	maxReserve = 4096
	// reportFor is how long Shortage remembers an event.
	reportFor = time.Minute
	// retryEvery is the pause between the attempts of Await.
	retryEvery = 50 * time.Millisecond
)

var (
	awaiting atomic.Int32 // calls of Await that have failed so far

	mu sync.Mutex
	// clients holds the latest client connection that had each descriptor. It may be closed.
	clients   = map[int]net.Conn{}
	admitted  int       // no connection in clients has this descriptor or a higher one
	refusedAt time.Time // when a client was last refused or disconnected
	awaitedAt time.Time // when Await last found no descriptor
)

// Exhausted reports whether err means that the process or the system has no free descriptor.
func Exhausted(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// limits returns the process's current limit, and the first descriptor of the reserve.
func limits() (limit, reserved int) {
	var l syscall.Rlimit
	_ = syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l) // fails only for invalid arguments
	limit = int(min(l.Cur, 1<<30))
	return limit, limit - min(limit/3, maxReserve)
}

// CacheShare returns how many files one disk's cache may keep open, given the descriptor that it
// has just received. The share is 0 if fd is invalid or in the upper half of the range, so that the
// caches shrink long before clients are refused or the reserve runs out.
func CacheShare(fd int) int {
	limit, _ := limits()
	if fd < 0 || fd >= limit/2 {
		return 0
	}
	return min(limit, 1<<20) / 128
}

// Admit reports whether a client's new connection may stay open. If it may, Shed can close it later.
func Admit(c net.Conn) bool {
	fd, ok := descriptorOf(c)
	if !ok {
		return true
	}
	mu.Lock()
	defer mu.Unlock()
	if _, reserved := limits(); fd >= reserved {
		refusedAt = time.Now()
		return false
	}
	clients[fd], admitted = c, max(admitted, fd+1)
	return true
}

// AdmitRDMA is Admit for a connection whose descriptors a library holds. It judges by the next
// free one.
func AdmitRDMA() bool {
	fd, err := syscall.Open("/", syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err == nil {
		_ = syscall.Close(fd)
	}
	mu.Lock()
	defer mu.Unlock()
	if _, reserved := limits(); fd >= reserved || Exhausted(err) {
		refusedAt = time.Now()
		return false
	}
	return true
}

func descriptorOf(c net.Conn) (fd int, ok bool) {
	socket, ok := c.(syscall.Conn)
	if !ok {
		return 0, false
	}
	raw, err := socket.SyscallConn()
	if err == nil {
		err = raw.Control(func(n uintptr) { fd = int(n) })
	}
	return fd, err == nil
}

// Shed closes the client connections that lie in the reserve because the limit was lowered.
func Shed() {
	mu.Lock()
	defer mu.Unlock()
	for _, reserved := limits(); admitted > reserved; {
		admitted--
		c := clients[admitted]
		delete(clients, admitted)
		if c != nil && c.Close() == nil {
			refusedAt = time.Now()
		}
	}
}

// Listener returns a listener for clients, which closes the connections that Admit refuses.
func Listener(ln net.Listener) net.Listener { return listener{ln} }

type listener struct{ net.Listener }

// Accept implements net.Listener.
func (l listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil || Admit(c) {
			return c, err
		}
		_ = c.Close()
	}
}

// Await repeats open for as long as it fails for lack of a descriptor. It is for callers that
// could not survive that error.
func Await[T any](open func() (T, error)) (T, error) {
	v, err := open()
	if !Exhausted(err) {
		return v, err
	}
	awaiting.Add(1)
	defer awaiting.Add(-1)
	for Exhausted(err) {
		mu.Lock()
		awaitedAt = time.Now()
		mu.Unlock()
		Shed()
		time.Sleep(retryEvery)
		v, err = open()
	}
	return v, err
}

// Awaited reports whether a call of Await is waiting. A stall is then no fault of a disk.
func Awaited() bool { return awaiting.Load() > 0 }

// Shortage says what a lack of descriptors has caused within the last minute, or returns "".
func Shortage() string {
	mu.Lock()
	defer mu.Unlock()
	limit, reserved := limits()
	switch {
	case time.Since(awaitedAt).Abs() < reportFor:
		return fmt.Sprintf("its storage has had to wait for file descriptors: the process may open %d files, or the system's table is full", limit)
	case time.Since(refusedAt).Abs() < reportFor:
		return fmt.Sprintf("it refuses client connections: the process may open %d files, and keeps %d for storage and peers", limit, limit-reserved)
	}
	return ""
}
