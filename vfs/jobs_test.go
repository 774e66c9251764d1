package vfs_test

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/lonenode"
)

// A refusingGroup answers one kind of command with an error, and can stop leading.
type refusingGroup struct {
	*group
	refused fsm.Body
	errno   atomic.Uint32 // 0 lets the command pass
	follows atomic.Bool
}

func (g *refusingGroup) IsLeader() bool { return !g.follows.Load() }

func (g *refusingGroup) Propose(ctx context.Context, cmd []byte) (uint64, []byte, error) {
	envelope, _, err := fsm.ParseCommand(cmd)
	if errno := cluster.Errno(g.errno.Load()); err == nil && errno != cluster.OK && envelope.Kind == g.refused.Kind() {
		return g.Applied(), fsm.AppendResult(nil, errno), nil
	}
	return g.group.Propose(ctx, cmd)
}

// A backgroundJob is a job of a mount, the command that it proposes, and a way to give it work.
type backgroundJob struct {
	name       string
	command    fsm.Body
	leaderOnly bool
	provoke    func(*env)
	done       func(volume.View) bool
}

var backgroundJobs = []backgroundJob{
	{
		name: "reaping", command: volume.Reap{}, leaderOnly: true,
		provoke: func(e *env) { e.unlink("f") },
		done:    func(v volume.View) bool { return !v.ReapableSince(now(), 0) },
	},
	{
		name: "quota count", command: volume.CountQuotas{}, leaderOnly: true,
		provoke: func(e *env) {
			e.create("f")
			e.group.do(e, volume.SetQuota{Target: volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(cluster.RootIno)}})
		},
		done: func(v volume.View) bool { return v.Uncounted() == 0 },
	},
	{
		name: "sealing", command: volume.AdvanceSeal{},
		provoke: func(e *env) { e.group.do(e, volume.BeginSeal{Dir: cluster.RootIno}) },
		done:    func(v volume.View) bool { return v.Seals()[0].State == volume.Sealed },
	},
	{
		name: "blob release", command: volume.ReleaseUnlinked{},
		provoke: func(e *env) {
			job, err := e.Job(e.Context(), 1)
			if err != nil {
				e.Fatal(err)
			}
			id, err := job.Alloc()
			if err != nil {
				e.Fatal(err)
			}
			job.Finish(id)
		},
		done: func(v volume.View) bool { return v.Deletable(cluster.MakeBlobID(1, 0)) },
	},
}

// TestFailingJobsAreReported refuses the command of each background job. The runner must list the
// error at once and report a problem after a minute, unless the front-end merely has to wait.
// Both must end when the job succeeds, or when another node becomes responsible for it.
func TestFailingJobsAreReported(t *testing.T) {
	for _, job := range backgroundJobs {
		bubble.Run(t, job.name, func(t *testing.T) {
			g := &refusingGroup{group: newGroup(t, strict, 0), refused: job.command}
			b, jobs := &blobs{group: g.group, data: map[cluster.BlobID][]byte{}}, runner.New(slog.New(slog.DiscardHandler))
			cfg := lonenode.Config(b, b)
			cfg.Runner = jobs
			s, err := vfs.New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			s.Mount(vfs.Mount{
				ID: 1, Name: "main", FSID: vfs.FSID{Major: 1, Minor: 1},
				Group: g, Lease: lonenode.NoLease(g), View: volume.View{Reader: g.machine.Reader()}, Machine: g.machine,
			})
			e := &env{T: t, System: s, group: g.group, blobs: b}
			t.Cleanup(e.close)
			after := func(d time.Duration, when string, listed, problem bool) {
				t.Helper()
				time.Sleep(d)
				list, problems := jobs.List(), jobs.Problems().Texts()
				fails := slices.ContainsFunc(list, func(s runner.Status) bool { return s.Name == job.name && s.Subject == "main" && s.Error != "" })
				reported := len(problems) == 1 && strings.HasPrefix(problems[0], job.name+" of main has been failing")
				if fails != listed || reported != problem || !problem && len(problems) > 0 {
					t.Fatalf("%s: got %+v and %q", when, list, problems)
				}
			}

			g.errno.Store(uint32(cluster.EAGAIN))
			job.provoke(e)
			after(3*time.Minute, "while it has to wait", true, false)
			g.errno.Store(uint32(cluster.EIO))
			after(30*time.Second, "after a short failure", true, false)
			after(time.Minute, "after a long failure", true, true)
			if job.leaderOnly {
				g.follows.Store(true)
				after(0, "on a follower", false, false)
				time.Sleep(2 * time.Minute)
				g.follows.Store(false)
				after(30*time.Second, "on a new leader", true, false)
				after(time.Minute, "later on the new leader", true, true)
			}
			g.errno.Store(0)
			after(time.Minute, "after a success", false, false)
			if !job.done(e.view()) {
				t.Error("the job has not done its work")
			}
		})
	}
}
