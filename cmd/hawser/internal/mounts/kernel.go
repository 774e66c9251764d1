package mounts

import (
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/parse"
)

// KnowsNconnect reports whether this machine's kernel accepts the mount option nconnect.
func KnowsNconnect() bool {
	var name unix.Utsname
	_ = unix.Uname(&name) // fails only for invalid arguments
	return parse.LinuxSince(unix.ByteSliceToString(name.Release[:]), 5, 3)
}
