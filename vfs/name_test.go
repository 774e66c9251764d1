package vfs_test

import (
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

func TestByteNamesNeedLevel2(t *testing.T) {
	const name = "caf\xe9"
	for level, want := range map[cluster.Level]error{cluster.Level1: cluster.EINVAL, cluster.Level2: nil} {
		e := newEnv(t, strict, func(c *vfs.Config) { c.Level = func() cluster.Level { return level } })
		check := func(op string, err error) {
			t.Helper()
			if !errors.Is(err, want) {
				t.Errorf("%s at level %d: got %v, want %v", op, level, err, want)
			}
		}
		f := e.create("f")
		_, err := e.Create(req(), e.root(), name, vfs.CreateArgs{Type: cluster.TypeRegular})
		check("create", err)
		_, _, err = e.Link(req(), f, e.root(), name+"2")
		check("link", err)
		_, _, err = e.Rename(req(), e.root(), "f", e.root(), name+"3")
		check("rename", err)
		_, err = e.Remove(req(), e.root(), name)
		check("remove", err)
		_, err = e.Setxattr(req(), f, name, nil, vfs.Unchecked)
		check("setxattr", err)
		_, err = e.Removexattr(req(), f, name)
		check("removexattr", err)
	}
}
