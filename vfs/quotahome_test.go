package vfs_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs"
)

// TestHomeQuota tells the trees apart by their limits on files. The front-end's clock moves only when the test says so.
func TestHomeQuota(t *testing.T) {
	var ahead atomic.Int64
	start := now()
	e := newEnv(t, strict, func(c *vfs.Config) { c.Now = func() cluster.Time { return start + cluster.Time(ahead.Load()) } })
	chown := func(f vfs.File, uid uint32) {
		e.group.do(e, volume.SetAttr{Ino: f.Ino, Attr: cluster.SetAttr{Mask: cluster.SetUID, UID: uid}})
	}
	mkdir := func(parent vfs.File, name string, uid uint32, kind volume.QuotaKind, files uint64) vfs.File {
		c, err := e.Create(req(), parent, name, vfs.CreateArgs{Type: cluster.TypeDirectory, How: vfs.Guarded})
		if err != nil {
			t.Fatal(err)
		}
		chown(c.File, uid)
		e.group.do(e, volume.SetQuota{Target: volume.QuotaTarget{Kind: kind, ID: uint64(c.File.Ino)}, Limits: volume.Limits{Hard: volume.Usage{Inodes: files}}})
		return c.File
	}
	shows := func(mounted string, uid uint32, files uint64) {
		t.Helper()
		if q, err := e.HomeQuota(vfs.NewRequest(t.Context(), vfs.Cred{UID: uid, GID: uid}), e.root(), mounted, uid); err != nil || q.Hard.Inodes != files || q.Set != (files != 0) {
			t.Errorf("user %d in %q: got %+v, %v; want a limit of %d files", uid, mounted, q, err, files)
		}
	}
	shared := mkdir(e.root(), "shared", 7, volume.QuotaTree, 10)
	homes, projects := mkdir(e.root(), "home", 0, volume.QuotaEachChild, 1), mkdir(e.root(), "projects", 0, volume.QuotaEachChild, 1)
	ana := mkdir(homes, "ana", 7, volume.QuotaTree, 20)
	mkdir(homes, "ben", 8, volume.QuotaTree, 30)
	mkdir(homes, "admin", 0, volume.QuotaTree, 40)
	mkdir(projects, "climate", 7, volume.QuotaTree, 50)
	for _, mounted := range []string{"", "/home", "/home/ana/", "/home/ben", "/missing"} {
		shows(mounted, 7, 20)
	}
	shows("/projects", 7, 50)
	shows("/projects/climate", 7, 50)
	shows("/home/ana", 8, 30)
	shows("/home/ana", 9, 0)
	shows("/home/admin", 0, 0)

	// A mounted directory's own quota concerns those who may write there.
	e.group.do(e, volume.SetAttr{Ino: shared.Ino, Attr: cluster.SetAttr{Mask: cluster.SetMode | cluster.SetGID, Mode: 0o775, GID: 9}})
	shows("/shared", 7, 10)
	shows("/shared", 9, 10)
	shows("/shared", 8, 30)

	chown(ana, 9)
	shows("/home/ana", 7, 50)
	shows("/home", 9, 0) // a query without an answer must not scan each time
	ahead.Store(int64(time.Second))
	shows("/home", 9, 20)
}
