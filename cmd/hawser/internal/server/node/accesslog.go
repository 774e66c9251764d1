package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit/accesslog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/pathfind"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/backend"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

// startAccessLog opens the log of the exports that have the option audit=.
func (n *Node) startAccessLog() {
	replica := func(id cluster.VolumeID) (pathfind.Volume, bool) {
		v, err := n.member.Volume(id)
		if err != nil {
			return pathfind.Volume{}, false
		}
		return pathfind.Volume{Name: v.Name(), View: v.View()}, true
	}
	x := &parentIndexer{member: n.member, wake: wait.NewSignal()}
	n.accessLog = accesslog.Open(accesslog.Config{
		Node: n.member.Self(), Dir: n.conf.AuditDirectory(), Size: int64(n.conf.Audit.Size), Spare: n.conf.Node.Data,
		Names: pathfind.NewNamer(replica, x.want), Logger: n.log,
		FileAt: func(path string) cluster.Ino { return backend.FileAt(n.member, path) },
	})
	n.wg.Go(func() {
		n.runner.Run(n.ctx, runner.Job{
			Name: "parent index", Every: time.Second, Immediate: true, Quiet: true, Wake: x.wake, Step: x.step,
			Pause: func() time.Duration { return runner.Never },
		})
	})
}

// A parentIndexer builds the parent index of the volumes in which the access log has missed it.
type parentIndexer struct {
	member *member.Node
	wanted sync.Map // its keys are cluster.VolumeID
	wake   wait.Signal
}

func (x *parentIndexer) want(id cluster.VolumeID) {
	if _, known := x.wanted.LoadOrStore(id, struct{}{}); !known {
		x.wake.Notify()
	}
}

// step adds some entries to the index of each wanted volume.
func (x *parentIndexer) step(ctx context.Context) (failed error) {
	for key := range x.wanted.Range {
		v, err := x.member.Volume(key.(cluster.VolumeID))
		if err != nil || v.View().NamesIndexed() {
			x.wanted.Delete(key)
			continue
		}
		failed = errors.Join(failed, v.Commit(ctx, volume.IndexParents{NamesOnly: true}))
		if failed == nil {
			x.wake.Notify()
		}
	}
	return failed
}
