package placement

import "github.com/hawserfs/hawser/cluster"

// onDisk returns the sets that are for disks of a class: of AnyDisk those that are
// for all disks alike, which writers of a class leave alone, and not those of
// classes, whose room is others'.
func onDisk(sets []SetInfo, disk cluster.DiskClass) []SetInfo {
	if !on(ruleDisk) {
		return sets
	}
	n := 0
	for i := range sets {
		if sets[i].Disk == disk {
			n++
		}
	}
	if n == len(sets) {
		return sets
	}
	of := make([]SetInfo, 0, n)
	for i := range sets {
		if sets[i].Disk == disk {
			of = append(of, sets[i])
		}
	}
	return of
}
