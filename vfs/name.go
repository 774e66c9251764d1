package vfs

import (
	"strings"

	"github.com/hawserfs/hawser/cluster"
)

// CheckName returns why name can't be a file name, or OK: EINVAL if it is empty,
// ENAMETOOLONG, EBADNAME if it has a slash or NUL, or is a dot name. Names are
// bytes in any encoding.
func CheckName(name string) Errno {
	switch {
	case name == "":
		return cluster.EINVAL
	case len(name) > cluster.MaxName:
		return cluster.ENAMETOOLONG
	case name == "." || name == "..", strings.ContainsAny(name, "/\x00"):
		return cluster.EBADNAME
	}
	return cluster.OK
}
