package disklog

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A call is a system call that is about to change a file or make it durable.
type call struct {
	name string
	path string // of its descriptor
}

var callNames = map[uint32]string{
	unix.SYS_PWRITE64: "write", unix.SYS_FSYNC: "sync", unix.SYS_FDATASYNC: "sync", unix.SYS_FTRUNCATE: "truncate",
	unix.SYS_FALLOCATE: "allocate", unix.SYS_UNLINKAT: "unlink", unix.SYS_OPENAT: "open",
}

// intercept runs work on a thread of its own and stops that thread before each
// call. The call fails if decide returns an errno. bbolt has no file system
// interface, so this uses seccomp_unotify(2). The filter ends with the thread.
func intercept(t *testing.T, decide func(call) unix.Errno, work func()) {
	t.Helper()
	var done [2]int
	must(t, unix.Pipe(done[:]))
	defer unix.Close(done[0])
	var listener int
	ready, finished := make(chan error), make(chan struct{})
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread is not reused
		defer close(finished)
		defer unix.Close(done[1])
		var err error
		listener, err = filterThread()
		if ready <- err; err == nil {
			work()
		}
	}()
	if err := <-ready; err != nil {
		testtier.Missing(t, fmt.Sprintf("seccomp notifications (%v)", err))
	}
	defer unix.Close(listener)
	for {
		fds := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}, {Fd: int32(done[0]), Events: unix.POLLIN}}
		if _, err := unix.Poll(fds, -1); errors.Is(err, unix.EINTR) {
			continue
		}
		if fds[0].Revents&unix.POLLIN == 0 {
			<-finished
			return
		}
		var request struct {
			id       uint64
			_        [2]uint32
			number   uint32
			_        [3]uint32
			argument [6]uint64
		}
		if !ioctl(t, listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&request)) {
			continue
		}
		path, _ := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", request.argument[0]))
		reply := struct {
			id, _ uint64
			errno int32
			flags uint32
		}{id: request.id, errno: -int32(decide(call{callNames[request.number], path}))}
		if reply.errno == 0 {
			reply.flags = unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE
		}
		ioctl(t, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&reply))
	}
}

// ioctl returns false if the stopped call has been interrupted, after which the kernel repeats it. That
// happens when a ring is closed that the thread had used before it got its filter.
func ioctl(t *testing.T, fd int, request uintptr, argument unsafe.Pointer) bool {
	for {
		switch _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(argument)); errno {
		case 0:
			return true
		case unix.ENOENT:
			return false
		case unix.EINTR:
		default:
			t.Fatal(errno)
		}
	}
}

// filterThread reports the calling thread's calls to the returned descriptor.
func filterThread() (int, error) {
	var preempt unix.Sigset_t // would restart a stopped call
	preempt.Val[0] = 1 << (unix.SIGURG - 1)
	if err := errors.Join(unix.PthreadSigmask(unix.SIG_BLOCK, &preempt, nil), unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)); err != nil {
		return 0, err
	}
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_IO_URING_SETUP, Jt: 1},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_IO_URING_ENTER, Jf: 1}, // it would hide writes
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)},
	}
	for number := range callNames {
		filter = append(filter, unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ, K: number, Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF})
	}
	filter = append(filter, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW})
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, errno
	}
	return int(fd), nil
}
