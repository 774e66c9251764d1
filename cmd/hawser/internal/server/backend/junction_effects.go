package backend

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/inner"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
	"github.com/hawserfs/hawser/internal/bytename"
)

// innerTimeout keeps an inner volume whose pool is down from delaying `junction add`.
const innerTimeout = 3 * time.Second

// A covering explains what a junction does to the settings and jobs on and above its directory.
type covering struct {
	outer  *member.Volume
	at     string        // the directory's path in outer
	target string        // the inner volume's name
	dirs   []cluster.Ino // from the root to the directory; empty if that does not exist
}

func newCovering(outer *member.Volume, at, target string) *covering {
	c := &covering{outer: outer, at: at, target: target, dirs: []cluster.Ino{cluster.RootIno}}
	for name := range strings.SplitSeq(at[1:], "/") {
		e, ok := outer.View().Lookup(c.dirs[len(c.dirs)-1], name)
		if !ok {
			c.dirs = nil
			break
		}
		c.dirs = append(c.dirs, e.Ino)
	}
	return c
}

// pathOf returns the quoted path of dirs[i].
func (c *covering) pathOf(i int) string {
	return bytename.Path("/" + c.outer.Name() + strings.Join(strings.Split(c.at, "/")[:i+1], "/")).Word()
}

func (c *covering) isCovered(i int) bool { return i == len(c.dirs)-1 }

// checkJobs refuses a new junction that would make a running job fail at every retry.
func (c *covering) checkJobs() error {
	v := c.outer.View()
	if len(c.dirs) == 0 || v.IsJunction(c.dirs[len(c.dirs)-1]) {
		return nil
	}
	for i, dir := range c.dirs {
		if x, ok := importer.Find(v, dir); ok && x.Active() {
			return cluster.ECONFLICT.Errorf("an import is filling %s: wait for it, or run `hawser dataset cancel`", c.pathOf(i))
		}
		if x, ok := migrate.Find(v, dir); ok && x.Active() && c.isCovered(i) {
			return cluster.ECONFLICT.Errorf("a migration is filling %s: wait for it, or run `hawser migrate cancel`", c.pathOf(i))
		}
	}
	return nil
}

// schedules names the schedules of the outer volume that omit the new one.
func (c *covering) schedules(m *member.Node, isStandby func() bool) (notices []string) {
	outer := c.outer.Name()
	for _, j := range backup.Statuses(c.outer) {
		switch {
		case j.Type != backup.TypeBackup || j.Options.Every == 0:
		case isStandby():
			notices = append(notices, fmt.Sprintf("the backups of /%s to %s omit volume %s, which is a standby", outer, j.Location, c.target))
		case !j.Options.Junctions && !isClusterLocation(m, j.Location):
			notices = append(notices, fmt.Sprintf("the scheduled backups of /%s to %s omit volume %s", outer, j.Location, c.target))
		}
	}
	if v := c.outer.View(); v.SnapshotSchedule() != (volume.SnapshotSchedule{}) && !inner.InSnapshots(v) {
		notices = append(notices, fmt.Sprintf("the scheduled snapshots of /%s omit volume %s", outer, c.target))
	}
	return notices
}

// isStandby reports whether a volume is known to follow backups.
func (svc *junctionService) isStandby(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, innerTimeout)
	defer cancel()
	jobs, _ := svc.routed.BackupJobs(ctx, name) // classNotices reports a volume that does not answer
	_, standby := backup.FollowingJob(jobs)
	return standby
}

func (c *covering) quotas() (notices []string) {
	v := c.outer.View()
	for i, dir := range c.dirs {
		q := v.Quota(volume.QuotaTarget{Kind: volume.QuotaTree, ID: uint64(dir)})
		if q.Set && c.isCovered(i) {
			notices = append(notices, c.stranded("quota", c.pathOf(i), "quota remove"))
		} else if q.Set {
			notices = append(notices, fmt.Sprintf("the quota of %s does not count volume %s: set one on /%[2]s", c.pathOf(i), c.target))
		}
		if q.EachChild != (volume.Limits{}) && c.isCovered(i) {
			notices = append(notices, c.stranded("each-child quota", c.pathOf(i), "quota remove --each-child"))
		}
	}
	hasOwners := v.DefaultQuota(volume.QuotaUser).Limits != volume.Limits{} || v.DefaultQuota(volume.QuotaGroup).Limits != volume.Limits{}
	v.Quotas(func(q *volume.Quota) { hasOwners = hasOwners || q.Set && q.Kind != volume.QuotaTree })
	if hasOwners {
		notices = append(notices, fmt.Sprintf("the user and group quotas of /%s do not count volume %s", c.outer.Name(), c.target))
	}
	return notices
}

// stranded describes a setting of the covered directory.
func (c *covering) stranded(setting, quotedPath, removal string) string {
	return fmt.Sprintf("the %s of %s stays on the covered directory, and does not apply to volume %s: run `hawser %s`, and then set it again", setting, quotedPath, c.target, removal)
}

func (c *covering) rules() (notices []string) {
	for _, r := range lifecycle.All(c.outer.View()) {
		kind, dir := "lifecycle rule", bytename.Path("/"+c.outer.Name()+r.Dir).Word()
		if r.Purges() {
			kind = "purge rule"
		}
		switch {
		case isWithin(r.Base(), c.at):
			notices = append(notices, c.stranded(kind, dir, "lifecycle remove"))
		case isWithin(c.at, r.Base()):
			notices = append(notices, fmt.Sprintf("the %s of %s does not apply in volume %s", kind, dir, c.target))
		}
	}
	return notices
}

// copies names the migrations and imports that can no longer bring files to the directory.
func (c *covering) copies() (notices []string) {
	v := c.outer.View()
	for i, dir := range c.dirs {
		_, migrated := migrate.Find(v, dir)
		if migrated && c.isCovered(i) {
			notices = append(notices, fmt.Sprintf("the migration to %s stays with the covered directory: run `hawser migrate forget` before you migrate to volume %s", c.pathOf(i), c.target))
		} else if migrated {
			notices = append(notices, fmt.Sprintf("the migration to %s skips volume %s: migrate that directory separately", c.pathOf(i), c.target))
		}
		if _, imported := importer.Find(v, dir); imported {
			notices = append(notices, fmt.Sprintf("the import into %s cannot add files to volume %s when it is resumed or refreshed", c.pathOf(i), c.target))
		}
	}
	return notices
}

// classNotices compares the class of the covered directory with that of the inner volume's root.
func (svc *junctionService) classNotices(ctx context.Context, c *covering) []string {
	if len(c.dirs) == 0 {
		return nil
	}
	dir, _ := c.outer.View().Inode(c.dirs[len(c.dirs)-1]) // it is pinned
	was := classSettings(svc.describeClass("", dir.Class))
	ctx, cancel := context.WithTimeout(ctx, innerTimeout)
	defer cancel()
	class, err := svc.routed.Class(ctx, "/"+c.target)
	if err != nil {
		return []string{fmt.Sprintf("the class %s of the directory does not apply to volume %s, which does not answer", was, c.target)}
	}
	if now := classSettings(class); now != was {
		return []string{fmt.Sprintf("new files there get the class %s of volume %s instead of %s: see `hawser class set`", now, c.target, was)}
	}
	return nil
}

// classSettings formats the settings of a class that decide how safe its files are.
func classSettings(c api.Class) string {
	text := fmt.Sprintf("consistency=%s copies=%d", c.Consistency, c.Copies)
	if c.MinCopies != nil {
		text += fmt.Sprint(" min_copies=", *c.MinCopies)
	}
	return fmt.Sprintf("(%s ec=%s disk=%s%s)", text, c.Code, c.Disk, c.Settings(" "))
}

// isWithin reports whether a path in a volume is dir or below it. The root is "" or "/".
func isWithin(name, dir string) bool {
	return strings.HasPrefix(name+"/", strings.TrimSuffix(dir, "/")+"/")
}

// isCovered reports whether a path in a volume leads into one of its junctions.
func isCovered(pins []volume.Junction, name string) bool {
	return slices.ContainsFunc(pins, func(pin volume.Junction) bool { return isWithin(path.Clean("/"+name), pin.Path) })
}

// innerNames returns the names of the volumes in a volume's junctions, at any depth.
func innerNames(m *member.Node, v *member.Volume) (names []string) {
	if !v.View().ContainsJunction(cluster.RootIno) {
		return nil
	}
	r, err := m.Registry()
	if err != nil {
		return nil // a node with an open volume has the registry, unless it is stopping
	}
	for _, below := range volumesBelow(r, junctionsByVolume(r), api.TreeVolume{ID: v.Info.ID}, "/") {
		names = append(names, below.Volume)
	}
	return names
}
