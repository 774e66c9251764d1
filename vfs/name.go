package vfs

import "github.com/hawserfs/hawser/cluster/fsm/volume"

// CheckName validates a file name. It returns EINVAL for an empty name, ENAMETOOLONG for a long
// one, EBADNAME for ".", ".." or a name with a slash or NUL, and otherwise OK. Names are bytes
// in any encoding.
func CheckName(name string) Errno { return volume.CheckName(name) }
