package backend

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/failover"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/exports"
)

// A junctionChange explains how access has changed with the addition or removal of a junction.
type junctionChange struct {
	registry registry.View
	table    *exports.Table   // after the change
	exports  []exports.Export // of table, and the attachments
	junction registry.Junction
	volumes  []cluster.VolumeID // the junction's volume, and then those nested in it
}

func (svc *junctionService) describeChange(r registry.View, j registry.Junction) *junctionChange {
	table := svc.member.Exports().Table()
	c := &junctionChange{r, table, withAttachments(table, r.Attachments()).Exports, j, []cluster.VolumeID{j.Target}}
	for i := 0; i < len(c.volumes); i++ {
		for _, nested := range c.table.Junctions.In(c.volumes[i]) {
			c.volumes = append(c.volumes, nested.Target)
		}
	}
	return c
}

func (c *junctionChange) name(id cluster.VolumeID) string {
	v, _ := c.registry.Volume(id)
	return v.Name
}

// subject names the volumes whose access has changed.
func (c *junctionChange) subject() string {
	if len(c.volumes) > 1 {
		return "/" + c.name(c.junction.Target) + " and the volumes in its junctions"
	}
	return "/" + c.name(c.junction.Target)
}

// accessNotices names the clients that lose or gain a volume in a junction.
func accessNotices(r registry.View, before, after *exports.Table) []string {
	return abridge(exports.AccessNotices(before, after, r.VolumePath))
}

// around returns the exports other than "/" that the junction's volume inherits under a table.
func (c *junctionChange) around(t *exports.Table) []exports.Export {
	outer := t.Outer(c.junction.Target)
	return slices.DeleteFunc(slices.Clone(c.exports), func(e exports.Export) bool {
		return e.Dir == exports.Root || !slices.Contains(outer, e.Dir)
	})
}

// inherited names the exports that have gained the volume.
func (c *junctionChange) inherited() (notices []string) {
	if c.table.Restricted()[c.junction.Target] {
		return []string{fmt.Sprintf("/%s has exports of its own, so it admits only their clients, by either path", c.name(c.junction.Target))}
	}
	for _, e := range c.around(c.table) {
		notices = append(notices, fmt.Sprintf("the export %s now covers %s, by either path", bytename.Path(e.Path).Word(), c.subject()))
	}
	return notices
}

// uncovered warns if the export "/" has taken the place of those around a removed junction.
func (c *junctionChange) uncovered(before *exports.Table) (notices []string) {
	if _, ok := c.table.Find("/"); !ok {
		return nil
	}
	for _, e := range c.around(before) {
		notices = append(notices, fmt.Sprintf("the export %s no longer restricts %s, where the export / applies again",
			bytename.Path(e.Path).Word(), c.subject()))
	}
	return notices
}

// bypassedModes names a directory above the junction that not every user may pass through.
func (c *junctionChange) bypassedModes(parent volume.View) []string {
	const othersSearch = 0o001
	dirs := slices.Concat([]registry.JunctionDir{{Ino: cluster.RootIno}}, c.junction.Dirs)
	names := strings.Split("/"+c.name(c.junction.Parent)+c.junction.Path, "/")
	for i, dir := range dirs {
		if a, ok := parent.Inode(dir.Ino); ok && a.Mode&othersSearch == 0 {
			return []string{fmt.Sprintf("the mode %04o of %s does not protect /%s: set the mode of that volume's root",
				a.Mode, bytename.Path(strings.Join(names[:i+2], "/")).Word(), c.name(c.junction.Target))}
		}
	}
	return nil
}

// leftBehind names the exports whose paths now lead to another volume than their directories are
// in. What is at such a path has the rights of an enclosing export, which may be wider.
func (c *junctionChange) leftBehind() (notices []string) {
	for _, e := range c.exports {
		first, rest := splitVolume(e.Path)
		v, ok := c.registry.VolumeByName(first)
		now, _ := c.table.Junctions.Follow(v.ID, path.Join("/", rest))
		if ok && slices.Contains(c.volumes, now) != slices.Contains(c.volumes, e.Dir.Volume) && c.table.Junctions.At(e.Dir) == nil {
			notices = append(notices, fmt.Sprintf("the export %s stays with its directory in volume %s, and does not apply at that path now: set or remove it",
				bytename.Path(e.Path).Word(), c.name(e.Dir.Volume)))
		}
	}
	return abridge(notices)
}

// overlaps names the exports within the volumes that an enclosing export undermines.
func (c *junctionChange) overlaps() (notices []string) {
	for _, e := range c.exports {
		if !slices.Contains(c.volumes, e.Dir.Volume) {
			continue
		}
		if notice := c.table.NestingNotice(e); notice != "" {
			notices = append(notices, bytename.Path(e.Path).Word()+": "+notice)
		}
	}
	return abridge(notices)
}

// abridge shortens a list of notices about exports.
func abridge(notices []string) []string {
	const most = 5
	if len(notices) <= most {
		return notices
	}
	return append(notices[:most], fmt.Sprintf("%d more such notices are omitted: see `hawser export list`", len(notices)-most))
}

// portNotices warns if Linux cannot follow a referral to a pool.
func portNotices(r registry.View, pool string) []string {
	const nfsPort = 2049
	l := failover.LocatePool(r, pool)
	for _, s := range l.Servers {
		if s.Port == nfsPort {
			return nil
		}
	}
	if len(l.Servers) == 0 {
		return nil // PoolAdvice reports a pool without front-ends
	}
	return []string{fmt.Sprintf("pool %s serves port %d, but Linux follows referrals only to port %d: change listen.nfs, or mount that pool's volumes at its own addresses",
		l.Pool, l.Servers[0].Port, nfsPort)}
}

// referralNotices is portNotices for every pool that clients can be referred to.
func referralNotices(r registry.View) (notices []string) {
	pools := r.Pools()
	for _, p := range pools {
		if len(pools) > 1 && len(p.Volumes) > 0 {
			notices = append(notices, portNotices(r, p.Name)...)
		}
	}
	return notices
}
