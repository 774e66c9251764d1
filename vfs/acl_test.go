package vfs_test

import (
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/vfs"
)

func TestACLsNeedLevel3(t *testing.T) {
	e := newEnv(t, strict, func(c *vfs.Config) { c.Level = func() cluster.Level { return cluster.Level2 } })
	set := vfs.SetAttr{Mask: cluster.SetACL, ACL: acl.New()}
	if _, err := e.Setattr(req(), e.root(), set, false); !errors.Is(err, cluster.ENOTSUP) {
		t.Errorf("Setattr: got %v, want ENOTSUP", err)
	}
	if _, err := e.Create(req(), e.root(), "f", vfs.CreateArgs{Type: cluster.TypeRegular, Attr: set}); !errors.Is(err, cluster.ENOTSUP) {
		t.Errorf("Create: got %v, want ENOTSUP", err)
	}
}
