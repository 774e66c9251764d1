package powerloss

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// supervisor is the state of the goroutine that answers the syncs of this process.
var supervisor struct {
	mu      sync.Mutex
	running bool
	stop    int // an eventfd
}

// The supervisor must run outside of any synctest bubble, whose end it would prevent. So
// a goroutine that is older than all bubbles runs it on request.
var (
	requests = make(chan struct{})
	results  = make(chan error) // one when the supervisor starts, and one when it has stopped
)

func init() {
	go func() {
		for range requests {
			listener, err := installFilter()
			results <- err
			if err == nil {
				supervise(listener, supervisor.stop)
				results <- unix.Close(listener)
			}
		}
	}()
}

// Resume starts the supervisor if the process has a filter without one, under which every sync
// fails. That is so after Suspend, and in a child of a suspended process.
func Resume() error {
	if !errors.Is(unix.Fsync(-1), unix.ENOSYS) {
		return nil
	}
	return start()
}

// start starts the supervisor, unless it runs.
func start() error {
	supervisor.mu.Lock()
	defer supervisor.mu.Unlock()
	if supervisor.running {
		return nil
	}
	stop, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	if err != nil {
		return err
	}
	supervisor.stop = stop
	requests <- struct{}{}
	if err := <-results; err != nil {
		return errors.Join(fmt.Errorf("%w: seccomp notifications: %w", errors.ErrUnsupported, err), unix.Close(stop))
	}
	supervisor.running = true
	return nil
}

// Suspend stops the supervisor, if it runs, so that child processes can have their own. Syncs
// then fail until Resume. That adds a filter, of which a process can have about two thousand.
func Suspend() error {
	supervisor.mu.Lock()
	defer supervisor.mu.Unlock()
	if !supervisor.running {
		return nil
	}
	_, err := unix.Write(supervisor.stop, []byte{1, 1, 1, 1, 1, 1, 1, 1})
	if err != nil {
		return err
	}
	supervisor.running = false
	return errors.Join(<-results, unix.Close(supervisor.stop))
}

// installFilter makes all threads report their syncs to the returned descriptor.
func installFilter() (int, error) {
	runtime.LockOSThread() // the filter needs the thread that has no_new_privs
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the call
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_IO_URING_SETUP, Jt: 1},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_IO_URING_ENTER, Jf: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FSYNC, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_TSYNC | unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, errno
	}
	// Since Linux 6.6, this switches between a caller and the supervisor faster.
	_ = unix.IoctlSetInt(int(fd), unix.SECCOMP_IOCTL_NOTIF_SET_FLAGS, unix.SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP)
	return int(fd), nil
}

// A notification is a struct seccomp_notif.
type notification struct {
	id        uint64
	thread    uint32
	_         [5]uint32
	arguments [6]uint64
}

// A response is a struct seccomp_notif_resp.
type response struct {
	id, _    uint64
	_, flags uint32
}

// supervise records each sync and lets it continue, until stop is readable.
func supervise(listener, stop int) {
	process := os.Getpid()
	for {
		fds := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}, {Fd: int32(stop), Events: unix.POLLIN}}
		_, _ = unix.Poll(fds, -1) // after a signal, no event is set
		if fds[1].Revents != 0 {
			return
		}
		var call notification
		if fds[0].Revents&unix.POLLIN == 0 || !ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&call)) {
			continue
		}
		if unix.Tgkill(process, int(call.thread), 0) == nil { // it is not from a child
			recordSync(int(call.arguments[0]))
		}
		ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&response{id: call.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}))
	}
}

// ioctl reports false if a signal has interrupted the supervised call, which is then repeated.
func ioctl(fd int, request uintptr, argument unsafe.Pointer) bool {
	for {
		switch _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(argument)); errno {
		case 0:
			return true
		case unix.ENOENT:
			return false
		case unix.EINTR:
		default:
			panic(fmt.Sprintf("powerloss: cannot answer a sync: %v", errno))
		}
	}
}
