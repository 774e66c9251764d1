package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/group"
)

// An ExportRequest selects the sources, contents and destination of an export.
type ExportRequest struct {
	// Volume is a volume's name, or its id if the registry is lost. Empty means all volumes,
	// each in its own directory.
	Volume string
	// To is the destination directory. An interrupted run resumes in it.
	To string
	// Data and Disks are the surviving data directories and stores of stopped nodes.
	Data, Disks []string
	// Path is the part of the volume to export. Empty means all of it.
	Path string
	// Snapshot names the snapshot to export. Empty means the live files.
	Snapshot string
	Spare    SpareSecrets
}

// An ExportSummary is the result of an export.
type ExportSummary struct {
	Files   uint64 `json:"files"`      // complete regular files, including those of an earlier run
	Others  uint64 `json:"others"`     // directories, links and special files
	Bytes   uint64 `json:"bytes"`      // written by this run
	Damaged uint64 `json:"incomplete"` // files with missing data
	Failed  uint64 `json:"failed"`     // entries or attributes that could not be written
}

// Export writes a volume's files to a local directory, from the state machines and segments of
// stopped nodes. It passes whatever it cannot read or write to report, and its progress to
// progress. It does not change the nodes' data, although it opens their state machines.
func Export(ctx context.Context, req ExportRequest, report, progress func(string)) (sum ExportSummary, err error) {
	o, err := openSalvage(ctx, req.Data, req.Disks, req.Spare, filepath.Join(req.To, exportScratch), report, progress)
	if err != nil {
		return sum, err
	}
	defer func() { err = errors.Join(err, o.close()) }()
	volumes, err := o.exported(req.Volume)
	if err != nil {
		return sum, err
	}
	all := &export{ExportRequest: req, salvage: o, sum: &sum, report: report, progress: progress, begun: map[cluster.VolumeID]bool{}}
	for _, info := range volumes {
		to := req.To
		if req.Volume == "" {
			to = filepath.Join(to, info.Title())
		}
		x, err := all.open(ctx, info.ID, to)
		switch {
		case err == nil:
			err = x.run(req.Path)
		case len(volumes) > 1 && ctx.Err() == nil: // the others may be in another pool
			report(fmt.Sprintf("volume %s of pool %s is not exported: %v", info.Title(), registry.PoolTitle(info.Pool), err))
			sum.Failed++
			continue
		default:
			err = fmt.Errorf("volume %s: %w", info.Name, err)
		}
		if err != nil {
			return sum, err
		}
	}
	return sum, nil
}

// An export holds what the exporters of all volumes share.
type export struct {
	ExportRequest
	*salvage
	sum              *ExportSummary
	report, progress func(string)
	begun            map[cluster.VolumeID]bool // the replicas can be of different times, so their junctions can form a cycle
}

// open returns the exporter that writes a volume to a directory.
func (e *export) open(ctx context.Context, id cluster.VolumeID, to string) (*exporter, error) {
	if e.begun[id] {
		return nil, errors.New("it is exported at another path")
	}
	e.begun[id] = true
	m, err := e.salvaged(ctx, e.Data, id, volume.New, e.report)
	if err != nil {
		return nil, err
	}
	view, usage, err := selectSnapshot(m, e.Snapshot, e.progress)
	if err != nil {
		return nil, err
	}
	usage.Inodes, usage.Bytes = usage.Inodes+e.sum.Files+e.sum.Others, usage.Bytes+e.sum.Bytes // the progress includes the earlier volumes
	x := &exporter{
		ctx: ctx, blobReader: e.blobsOf(view, id), usage: usage, to: to, scratch: e.scratch, sum: e.sum,
		report: e.report, progress: e.progress, links: map[cluster.Ino]string{}, open: e.open,
	}
	if e.Volume != "" {
		x.junctions = junctionTargets(volume.View{Reader: m.Reader()})
	}
	return x, nil
}

// junctionTargets returns the volume that each junction's directory leads to.
func junctionTargets(view volume.View) map[cluster.Ino]cluster.VolumeID {
	targets := map[cluster.Ino]cluster.VolumeID{}
	for _, j := range view.Junctions() {
		targets[j.Dirs[len(j.Dirs)-1]] = j.Target
	}
	return targets
}

// exported returns the volumes that name selects.
func (s *salvage) exported(name string) ([]registry.Volume, error) {
	if n, err := strconv.ParseUint(name, 10, 32); err == nil {
		return []registry.Volume{{ID: cluster.VolumeID(n), Name: name}}, nil
	}
	zero, err := s.registry()
	if err != nil {
		return nil, fmt.Errorf("%w: the registry is unavailable, so pass the volume's ID (its directory name under DATA/groups) to --volume", err)
	}
	all, name := zero.Kept(), strings.Trim(name, "/")
	if name == "" {
		return all, nil
	}
	// Prefer a live volume to a deleted one of the same name.
	slices.SortStableFunc(all, func(a, b registry.Volume) int { return cmp.Compare(a.State, b.State) })
	i := slices.IndexFunc(all, func(v registry.Volume) bool { return v.Name == name })
	if i < 0 {
		return nil, cluster.ENOENT.Errorf("there is no volume %q", name)
	}
	return all[i : i+1], nil
}

// salvaged opens a copy of a group's state, from the data directory with the newest readable
// one.
func (o *opened) salvaged(ctx context.Context, data []string, id cluster.GroupID, core func() fsm.Core, report func(string)) (*fsm.Machine, error) {
	type candidate struct {
		dir         string
		kind        group.LogStore
		term, index uint64
		log         bool // the log is readable
	}
	var all []candidate
	for _, d := range data {
		dir := filepath.Join(d, "groups", fmt.Sprint(uint32(id)))
		if _, err := os.Stat(dir); err != nil {
			continue
		}
		c := candidate{dir: dir}
		c.kind = group.StoppedLogStore(dir)
		var err error
		if c.index, c.term, err = group.LastLog(dir, c.kind); err == nil {
			c.log = true
		} else {
			report(fmt.Sprintf("failed to read the Raft log in %s (%v): using the last flushed state", dir, err))
		}
		all = append(all, c)
	}
	slices.SortStableFunc(all, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(b.term, a.term), cmp.Compare(b.index, a.index))
	})
	for n, c := range all {
		m, err := o.copyState(filepath.Join(c.dir, "state"), filepath.Join(o.scratch, fmt.Sprintf("%d-%d", uint32(id), n)), core)
		if err != nil {
			report(fmt.Sprintf("failed to read the metadata in %s: %v", c.dir, err))
			continue
		}
		if !c.log {
			return m, nil
		}
		err = replay(ctx, m, c.dir, c.kind)
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if err != nil {
			at, _ := m.Applied()
			report(fmt.Sprintf("the Raft log in %s is readable only up to entry %d of %d: %v", c.dir, at, c.index, err))
		}
		return m, nil
	}
	return nil, fmt.Errorf("group %d not found in any readable data directory: add that of a node of its pool with the meta or nfs role", uint32(id))
}
