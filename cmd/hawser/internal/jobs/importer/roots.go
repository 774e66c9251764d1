package importer

import (
	"strconv"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// Roots returns the directories that have an import record. Some may have been removed.
func Roots(v volume.View) (roots []cluster.Ino) {
	for _, j := range v.Jobs(JobType) {
		if ino, err := strconv.ParseUint(j.Name, 10, 64); err == nil {
			roots = append(roots, cluster.Ino(ino))
		}
	}
	return roots
}
