package audit

import (
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// A Caller is the process that requested a change, as the kernel identifies it.
type Caller struct {
	UID uint32 `json:"uid"`
	GID uint32 `json:"gid"`
	PID int    `json:"pid"`
	// LoginUID is the user who logged in, which sudo does not change; nil outside a login session.
	LoginUID *uint32 `json:"login_uid,omitempty"`
	// For a request to the remote admin API, Token is the name of its token and Address is the
	// client's. The process is then the server. For a change through a mount, Address is the client's, and PID is 0.
	Token   string `json:"token,omitempty"`
	Address string `json:"address,omitempty"`
	// Command is the subcommand, without arguments, that the client says it runs. Nothing verifies it.
	Command string `json:"command,omitempty"`
}

// Self returns this process.
func Self() *Caller { return newCaller(uint32(os.Geteuid()), uint32(os.Getegid()), os.Getpid()) }

// Peer returns the process at the other end of c, or nil if that is unknown.
func Peer(c *net.UnixConn) *Caller {
	raw, err := c.SyscallConn()
	if err != nil {
		return nil
	}
	var cred *unix.Ucred
	controlErr := raw.Control(func(fd uintptr) { cred, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	if errors.Join(controlErr, err) != nil {
		return nil
	}
	return newCaller(cred.Uid, cred.Gid, int(cred.Pid))
}

func newCaller(uid, gid uint32, pid int) *Caller {
	c := &Caller{UID: uid, GID: gid, PID: pid}
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/loginuid", pid)) // not every kernel has it
	if n, err := strconv.ParseUint(string(text), 10, 32); err == nil && n != math.MaxUint32 {
		login := uint32(n)
		c.LoginUID = &login
	}
	return c
}
