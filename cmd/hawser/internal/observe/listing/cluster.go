package listing

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/problem"
)

// NodeState lists the conditions of a node, such as "up, slow".
func NodeState(n member.NodeStatus) string {
	state := n.State
	if n.Sick != "" {
		state += ", sick"
	}
	if n.Slow {
		state += ", slow"
	}
	if n.Draining {
		state += ", drained"
	}
	if n.InMaintenance() {
		state += ", in maintenance"
	}
	return state
}

// A DiskSpace has the figures of a disk. Used counts only blobs. Free and Full also reflect whatever else is on the disk.
type DiskSpace struct {
	Used, Capacity, Free, Full string
	Reported                   bool
	Fullness                   float64 // from 0 to 1, if Reported
}

// Unmeasured reports whether a disk's file system has not told its size, for example because its directory is gone.
// The store then claims an exbibyte, so that it refuses no write.
func Unmeasured(x member.StoreStatus) bool { return x.Capacity >= humanize.EiByte }

// SpaceOf returns the figures of a disk. The free space of a disk that is down is unknown, and a new leader
// has no figures until the disk reports.
func SpaceOf(x member.StoreStatus) DiskSpace {
	lost := strings.HasPrefix(x.State, "down") || strings.HasPrefix(x.State, "failed")
	sized := x.Capacity > 0 && !Unmeasured(x)
	s := DiskSpace{Used: Unknown, Capacity: Unknown, Free: Unknown, Full: Unknown, Reported: !lost && sized && (x.Free > 0 || x.Full)}
	if sized {
		s.Capacity = humanize.IBytes(x.Capacity)
	}
	if s.Reported || x.Used > 0 {
		s.Used = humanize.IBytes(x.Used)
	}
	if s.Reported {
		s.Fullness = 1 - float64(min(x.Free, x.Capacity))/float64(x.Capacity)
		s.Free, s.Full = humanize.IBytes(x.Free), fmt.Sprintf("%.0f%%", 100*s.Fullness)
	}
	return s
}

// SpaceWarnings says why the figures of the cluster's space are old or incomplete.
func SpaceWarnings(st api.Status) (warnings []string) {
	if st.Leaderless() {
		warnings = append(warnings, "this node has no quorum, so these are the last known figures")
	}
	if slices.ContainsFunc(st.Cluster.Stores, func(d member.StoreStatus) bool { return !strings.HasPrefix(d.State, "up") }) {
		warnings = append(warnings, "some disks are not up, so sums of the disks' used and free space omit them, and the space for files is an estimate: see `hawser disk list`")
	}
	for _, d := range st.Cluster.Stores {
		if Unmeasured(d) {
			warnings = append(warnings, fmt.Sprintf("the size of disk %d on node %s is unknown, so the space for files can be too high: check that the disk is mounted", d.ID, d.Node))
		}
	}
	return append(warnings, UnknownVolumes(st)...)
}

// UnknownVolumes says which volumes a status lacks.
func UnknownVolumes(st api.Status) (warnings []string) {
	for _, p := range st.Cluster.Details {
		if p.Kind == problem.VolumesUnknown {
			warnings = append(warnings, p.Text)
		}
	}
	return warnings
}

// A VolumeUsage has the figures of a volume.
type VolumeUsage struct{ Files, Data string }

// UsageOf returns the figures of a volume. Every volume has a root, so a replica without files has not applied
// its log yet, as after a restart without a quorum.
func UsageOf(v member.VolumeStatus) VolumeUsage {
	if v.Files == 0 {
		return VolumeUsage{Unknown, Unknown}
	}
	return VolumeUsage{fmt.Sprint(v.Files), humanize.IBytes(v.Bytes)}
}

// Class describes the class of a volume's root.
func Class(v member.VolumeStatus) string {
	class := fmt.Sprintf("%s, copies=%d", v.Consistency, v.Copies) + MinCopies(", ", v.MinCopies)
	if v.Code != "" {
		class += ", ec=" + v.Code
	}
	if v.Disk != "" {
		class += ", disk=" + v.Disk
	}
	if v.Unit != "" {
		class += ", unit=" + v.Unit
	}
	return class
}

// MinCopies formats min_copies after a separator, unless it is the default.
func MinCopies(sep string, n uint8) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprintf("%smin_copies=%d", sep, n)
}

// Pools is the list of `hawser pool list`.
func Pools(list []api.Pool) Table {
	const listed = 4 // volumes
	t := newTable("", "POOL", "NODES UP", "ADDRESSES", "FILES", "DATA", "DNS NAME", "VOLUMES")
	for _, p := range list {
		files, data := fmt.Sprint(p.Files), humanize.IBytes(p.Bytes)
		if p.Error != "" {
			files, data = "?", "?"
			t.Notes = append(t.Notes, fmt.Sprintf("problem: pool %s does not answer: %s", p.Name, p.Error))
		}
		for _, advice := range p.Advice {
			t.Notes = append(t.Notes, "notice: "+advice)
		}
		volumes := strings.Join(p.Volumes[:min(len(p.Volumes), listed)], ", ")
		if len(p.Volumes) > listed {
			volumes += fmt.Sprintf(" and %d more", len(p.Volumes)-listed)
		}
		t.add(p.Name, fmt.Sprintf("%d of %d", p.NodesUp, len(p.Nodes)), fmt.Sprint(len(p.Addresses)), files, data, cmp.Or(p.DNSName, Unknown), cmp.Or(volumes, Unknown))
	}
	return t
}

// Addresses is the list of `hawser address list`. It has the column POOL unless all are in the default pool.
func Addresses(list []member.IdentityStatus) Table {
	pooled := slices.ContainsFunc(list, func(i member.IdentityStatus) bool { return i.Pool != "" })
	row := func(address, pool string, rest ...string) []string {
		if pooled {
			return append([]string{address, pool}, rest...)
		}
		return append([]string{address}, rest...)
	}
	t := newTable("", row("ADDRESS", "POOL", "GROUP", "NODE", "STATE", "SINCE", "HOME", "CLIENTS")...)
	for _, i := range list {
		if i.Address != "" {
			t.add(row(i.Address, registry.PoolTitle(i.Pool), i.Group, cmp.Or(string(i.Node), "none"), i.State, humanize.Time(i.Since), string(i.Home), fmt.Sprint(i.Clients))...)
		}
	}
	return t
}

// BalancingPaused says that an administrator has paused the balancing of the disks.
const BalancingPaused = "Balancing is paused until you run `hawser rebalance`."

// RepairDelay says why repair can have no work although data lacks copies.
const RepairDelay = "a disk that is down is replaced only after repair.after, and only if another is free"

// RepairDelayed reports whether a volume lacks copies while repair has no work for it.
func RepairDelayed(v api.VolumeRepair) bool {
	return v.Error == "" && len(v.Status.Moves)+len(v.Status.Waits) == 0 && len(v.Lacking) > 0
}

// RepairNotes says whether balancing is paused, and which data lacks copies, whether or not repair has work for it yet.
func RepairNotes(list []api.VolumeRepair) (notes []string) {
	if slices.ContainsFunc(list, func(v api.VolumeRepair) bool { return v.BalancingPaused }) {
		notes = append(notes, BalancingPaused)
	}
	for _, v := range list {
		notes = append(notes, v.Lacking...)
	}
	return notes
}
