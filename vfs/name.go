package vfs

import (
	"strings"

	"github.com/hawserfs/hawser/cluster"
)

// CheckName validates a file name. It returns EINVAL for an empty name, ENAMETOOLONG for a long
// one, EBADNAME for ".", ".." or a name with a slash or NUL, and otherwise OK. Names are bytes
// in any encoding.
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
