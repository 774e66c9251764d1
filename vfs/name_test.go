package vfs_test

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// TestNamesNeedNotBeUTF8 passes a name in Latin-1 to each call that changes names.
func TestNamesNeedNotBeUTF8(t *testing.T) {
	const name = "caf\xe9"
	e := newEnv(t, strict, nil)
	f := e.create("f")
	_, err := e.Create(req(), e.root(), name, vfs.CreateArgs{Type: cluster.TypeRegular})
	e.wantErrno(err, cluster.OK)
	_, _, err = e.Link(req(), f, e.root(), name+"2")
	e.wantErrno(err, cluster.OK)
	_, _, err = e.Rename(req(), e.root(), "f", e.root(), name+"3")
	e.wantErrno(err, cluster.OK)
	_, err = e.Remove(req(), e.root(), name)
	e.wantErrno(err, cluster.OK)
	_, err = e.Setxattr(req(), f, name, nil, vfs.Unchecked)
	e.wantErrno(err, cluster.OK)
	_, err = e.Removexattr(req(), f, name)
	e.wantErrno(err, cluster.OK)
}
