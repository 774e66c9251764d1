package selfservice

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/treescan"
	"github.com/hawserfs/hawser/vfs"
)

// A subject is the directory of a report.
type subject struct {
	*Service
	volume *member.Volume
	dir    cluster.Attr
	user   cluster.Cred
	task   *task
	glance bool // a survey reads only one batch of entries
}

// Report implements vfs.Controller.
func (s *Service) Report(ctx context.Context, call vfs.ControlCall) ([]byte, error) {
	v, err := s.volume(&call)
	if err != nil {
		return nil, err
	}
	report := vfs.Report(call.Name)
	l, compute := scans, (*subject).usage
	switch report {
	case vfs.ReportUsage:
		if used, ok := counters(v.View(), call.Dir.Ino); ok {
			return usageText(v.View(), call.Dir.Ino, used).pad(report.Size())
		}
	case vfs.ReportScan:
		compute = (*subject).scan
	case vfs.ReportStatus:
		l, compute = glances, (*subject).status
	case vfs.ReportRemoved:
		l, compute = glances, (*subject).removed
	case vfs.ReportWarm:
		l, compute = warmUps, (*subject).warm
	case vfs.ReportCancelWarm:
		return s.cancelOwn(v, &call)
	}
	result, err := s.tasks.await(ctx, &call, l, func(ctx context.Context, x *task, in lane) ([]byte, error) {
		ctx, end := v.While(ctx)
		defer end()
		dir, ok := v.View().Inode(call.Dir.Ino)
		if !ok {
			return nil, cluster.ESTALE
		}
		t, err := compute(&subject{Service: s, volume: v, dir: dir, user: call.Cred, task: x, glance: in == glances}, ctx)
		if err != nil {
			return nil, err
		}
		return t.pad(report.Size())
	})
	if errors.Is(err, errCancelled) {
		return warmText(nil, 0, WarmCancelled).pad(report.Size())
	}
	return result, err
}

// counters returns the usage of a volume or a quota tree, which needs no scan.
func counters(v volume.View, dir cluster.Ino) (volume.Usage, bool) {
	if q := v.Quota(volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(dir)}); q.Dir != 0 {
		return q.Used, !v.Counting(&q)
	}
	all := v.Usage()
	return volume.Usage{Bytes: all.Bytes, Inodes: all.Inodes}, dir == cluster.RootIno
}

func usageText(v volume.View, dir cluster.Ino, used volume.Usage) (t text) {
	t.addCount("bytes", used.Bytes)
	t.addCount("files", used.Inodes)
	t.noteJunctions(v, dir)
	return t
}

// OmitsJunctions is the key of a line that a report has only if its tree leads to other volumes, which it does not cover.
const OmitsJunctions = "omits_junctions"

func (t *text) noteJunctions(v volume.View, dir cluster.Ino) {
	if v.ContainsJunction(dir) {
		t.add(OmitsJunctions, "yes")
	}
}

func (x *subject) usage(ctx context.Context) (text, error) {
	found, err := x.survey(ctx, nil)
	if found.partial {
		return nil, errEnough
	}
	return usageText(x.volume.View(), x.dir.Ino, volume.Usage{Bytes: found.Bytes, Inodes: found.Files}), err
}

func (x *subject) scan(ctx context.Context) (text, error) {
	rules, err := x.rules()
	if err != nil {
		return nil, err
	}
	found, err := x.survey(ctx, rules)
	if found.partial {
		return nil, errEnough
	}
	t := usageText(x.volume.View(), x.dir.Ino, volume.Usage{Bytes: found.Bytes, Inodes: found.Files})
	t.addCount("logical_bytes", found.Logical)
	t.addCount("stored_bytes", found.Stored)
	t.addCount("cold_bytes", found.Cold)
	t.addCount("snapshot_bytes", found.Snapshots)
	t.add("purge_next", found.purgeNext())
	return t, err
}

// removed counts the hidden names in the tree. It lists those in the directory itself, and then the bytes of the others
// for each subdirectory, as far as they fit. So it names nothing in a directory that the reader may be unable to list.
func (x *subject) removed(context.Context) (t text, _ error) {
	v := x.volume.View()
	top, err := pathOf(v, x.dir.Ino)
	if err != nil {
		return nil, err
	}
	list := v.AsidesBelow(top)
	slices.SortStableFunc(list, func(a, b volume.ListedAside) int { return cmp.Compare(b.File.Used, a.File.Used) })
	var lines []string
	below := map[string]uint64{}
	for _, a := range list {
		name, _, deeper := strings.Cut(strings.TrimPrefix(a.Path, top+"/"), "/")
		if deeper {
			below[name] += a.File.Used
			continue
		}
		since := time.Unix(0, int64(cmp.Or(a.Since, a.File.Ctime))).UTC().Format(time.RFC3339)
		lines = append(lines, fmt.Sprintf("file %q %d %s %d %q", name, a.File.Used, since, a.UID, a.Owner()))
	}
	largestFirst := func(a, b string) int { return cmp.Or(cmp.Compare(below[b], below[a]), cmp.Compare(a, b)) }
	for _, name := range slices.SortedFunc(maps.Keys(below), largestFirst) {
		lines = append(lines, fmt.Sprintf("below %q %d", name, below[name]))
	}
	t.addCount("files", uint64(len(list)))
	for _, line := range lines {
		if len(strings.Join(t, "\n")+"\n"+line+"\n") > vfs.ReportRemoved.Size() {
			break
		}
		t = append(t, line)
	}
	return t, nil
}

// rules returns the rules that reach the tree, or nil if the volume has none.
func (x *subject) rules() (*lifecycle.Forecast, error) {
	v := x.volume.View()
	if len(v.Jobs(lifecycle.JobType)) == 0 {
		return nil, nil
	}
	path, err := pathOf(v, x.dir.Ino)
	return lifecycle.NewForecast(v, path), err
}

// findings is the result of a survey.
type findings struct {
	treescan.Usage
	firstDue time.Time // of the files that a purge rule covers
	partial  bool      // the survey has stopped early
}

func (f *findings) purgeNext() string {
	switch {
	case f.partial:
		return "unknown"
	case f.firstDue.IsZero():
		return "none"
	}
	return f.firstDue.Format(time.RFC3339)
}

// errEnough ends a survey that is only a glance.
var errEnough = errors.New("the tree has more than one batch of entries")

// survey scans the tree, or for a glance only its first batch of entries. Each batch waits for the user's turn.
func (x *subject) survey(ctx context.Context, rules *lifecycle.Forecast) (found findings, _ error) {
	batches := 0
	s := treescan.Survey{
		Source: func() (volume.View, func(), error) {
			if x.glance && batches > 0 {
				return volume.View{}, nil, errEnough
			}
			x.cfg.Admit(ctx, x.user.UID)
			return treescan.Of(x.volume.Machine)()
		},
		Each: func(f *treescan.File, u *treescan.Usage) {
			found.Add(u)
			if due, ok := rules.Due(f); ok && (found.firstDue.IsZero() || due.Before(found.firstDue)) {
				found.firstDue = due
			}
		},
		Report: func([]treescan.Row, uint64) error {
			batches++
			return nil
		},
	}
	_, err := s.Run(ctx, x.dir)
	if errors.Is(err, errEnough) {
		found.partial, err = true, nil
	}
	return found, err
}
