package selfservice

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/warm"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/vfs"
)

// The values of "stopped" in the report of a warm-up. A warm-up that stops early still has a report, because
// Linux repeats a READ that has failed, which would start the warm-up again.
const (
	WarmComplete  = "no"
	WarmAtLimit   = "limit"
	WarmCancelled = "cancelled"
)

// warm fails only if no node has loaded its part, so that a job still starts while one node is down.
func (x *subject) warm(ctx context.Context) (text, error) {
	results, err := x.cfg.Warm(ctx, x.volume, x.dir, warm.User{Cred: x.user, Bandwidth: x.task.bandwidth, Charge: x.task.charge})
	if errors.Is(context.Cause(ctx), errCancelled) {
		return warmText(results, 0, WarmCancelled), nil
	}
	stopped := WarmComplete
	if errors.Is(err, warm.ErrLimit) {
		stopped, err = WarmAtLimit, nil
	}
	if err = cmp.Or(ctx.Err(), err); err != nil {
		return nil, err
	}
	failed := 0
	for _, r := range results {
		if r.Error != "" {
			failed++
		}
	}
	if failed == len(results) {
		return nil, cluster.EIO
	}
	return warmText(results, failed, stopped), nil
}

func warmText(results []api.WarmResult, failed int, stopped string) (t text) {
	var files, bytes uint64
	for _, r := range results {
		files, bytes = max(files, r.Files), max(bytes, r.Bytes+r.InlineBytes)
	}
	t.addCount("bytes", bytes)
	t.addCount("files", files)
	t.addCount("nodes", uint64(len(results)))
	t.addCount("failed_nodes", uint64(failed))
	t.add("stopped", stopped)
	return t
}

func (x *task) bandwidth() uint64 {
	if p := x.payer.Load(); p.Limits != nil {
		return p.Limits.Bandwidth(p.UID)
	}
	return math.MaxUint64
}

func (x *task) charge(ctx context.Context, bytes uint64) {
	x.loaded.Add(bytes)
	if p := x.payer.Load(); p.Limits != nil {
		p.Limits.Pace(ctx, p.UID, int(bytes))
	}
}

// describeWarmUp returns a warm-up as a job, and its path. The path is the volume's if the directory is gone.
func (s *Service) describeWarmUp(key taskKey, x *task) (job runner.Status, path string) {
	if v, err := s.cfg.Member.Volume(key.dir.Volume); err == nil {
		dir, _ := pathOf(v.View(), key.dir.Ino)
		job.Subject, path = v.Name(), "/"+v.Name()+dir
	}
	job.Name = fmt.Sprintf("warm-up of %s for user %d", bytename.Escape(path), key.uid)
	job.State, job.Progress = runner.Running, "waits for its turn"
	if x.running.Load() {
		job.Progress = humanize.IBytes(x.loaded.Load()) + " loaded"
	}
	return job, path
}

// WarmUps lists the unfinished warm-ups that users have started through this node.
func (s *Service) WarmUps() (jobs []runner.Status) {
	for key, x := range s.tasks.unfinishedWarmUps() {
		job, _ := s.describeWarmUp(key, x)
		jobs = append(jobs, job)
	}
	return jobs
}

// CancelWarmUps ends and returns the warm-ups at or below a path without junctions, of one user or, if uid is nil, of all.
func (s *Service) CancelWarmUps(top string, uid *uint32) (jobs []runner.Status) {
	for key, x := range s.tasks.unfinishedWarmUps() {
		if uid != nil && key.uid != *uid {
			continue
		}
		job, path := s.describeWarmUp(key, x)
		if strings.HasPrefix(path+"/", strings.TrimSuffix(top, "/")+"/") {
			s.tasks.cancel(key, x)
			job.State = runner.Done
			jobs = append(jobs, job)
		}
	}
	return jobs
}

// cancelOwn computes vfs.ReportCancelWarm.
func (s *Service) cancelOwn(v *member.Volume, call *vfs.ControlCall) ([]byte, error) {
	dir, err := pathOf(v.View(), call.Dir.Ino)
	if err != nil {
		return nil, err
	}
	cancelled := s.CancelWarmUps("/"+v.Name()+dir, &call.Cred.UID)
	var t text
	t.addCount("cancelled", uint64(len(cancelled)))
	return t.pad(vfs.ReportCancelWarm.Size())
}
