package exporter

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/metrics"
	"github.com/hawserfs/hawser/internal/bytename"
)

func (e *Exporter) fillQuotas(s metrics.Sink) {
	for _, v := range e.Member.Volumes() {
		if v.Group.IsLeader() {
			fillVolumeQuotas(s, v.Name(), v.View(), v.Now())
		}
	}
}

func fillVolumeQuotas(s metrics.Sink, name string, v volume.View, now cluster.Time) {
	var (
		ok, overSoft, full float64
		fullest            []volume.Quota
	)
	v.Quotas(func(q *volume.Quota) {
		*q = q.At(now)
		switch {
		case !q.Set:
			return
		case q.Full():
			full++
		case q.OverSoft():
			overSoft++
		default:
			ok++
		}
		i, _ := slices.BinarySearchFunc(fullest, fullness(q), func(x volume.Quota, f float64) int {
			return cmp.Or(cmp.Compare(f, fullness(&x)), -1)
		})
		fullest = slices.Insert(fullest, i, *q)[:min(len(fullest)+1, metrics.MaxQuotaSeries)]
	})
	s.Set(metrics.Quotas, ok, name, "ok")
	s.Set(metrics.Quotas, overSoft, name, "over_soft_limit")
	s.Set(metrics.Quotas, full, name, "full")
	s.Set(metrics.QuotaUncounted, float64(v.Uncounted()), name)
	for label, q := range labelQuotas(v, name, fullest) {
		for value, u := range map[string]volume.Usage{"used": q.Used, "soft": q.Soft, "hard": q.Hard} {
			if u.Bytes > 0 || value == "used" {
				s.Set(metrics.QuotaBytes, float64(u.Bytes), name, label, value)
			}
			if u.Inodes > 0 || value == "used" {
				s.Set(metrics.QuotaFiles, float64(u.Inodes), name, label, value)
			}
		}
	}
}

// labelQuotas returns quotas by label. Escaped paths can collide, and a duplicate series
// would fail the whole scrape.
func labelQuotas(v volume.View, name string, list []volume.Quota) map[string]volume.Quota {
	var dirs []cluster.Ino
	for _, q := range list {
		dirs = append(dirs, q.Dir)
	}
	paths, labeled := v.DirPaths(dirs), map[string]volume.Quota{}
	for _, q := range list {
		if p, ok := paths[q.Dir]; ok {
			labeled[bytename.Escape("/"+name+p)] = q
		} else if q.Kind != volume.QuotaTree {
			labeled[fmt.Sprint(q.Kind, ":", q.ID)] = q
		}
	}
	return labeled
}

// fullness returns the highest ratio of usage to a limit.
func fullness(q *volume.Quota) float64 {
	ratio := func(used, limit uint64) float64 {
		if limit == 0 {
			return 0
		}
		return float64(used) / float64(limit)
	}
	return max(ratio(q.Used.Bytes, cmp.Or(q.Soft.Bytes, q.Hard.Bytes)), ratio(q.Used.Inodes, cmp.Or(q.Soft.Inodes, q.Hard.Inodes)))
}
