package disk

import (
	"fmt"
	"strings"

	"github.com/hawserfs/hawser/cluster"
)

// A node without a cluster whose disks hold a cluster's stores has usually started without its
// node.data. A new cluster could never use those stores, which may hold the only copy of the data.

// EarlierCluster describes the stores that a node which is not a member has from a cluster, and
// what to do about them. It returns "" if there are none.
func (s *Set) EarlierCluster() string {
	var found []string
	for _, d := range s.All() {
		if id := d.ClusterID(); id != "" {
			found = append(found, fmt.Sprintf("%s holds %d blobs of cluster %s", d.Dir(), d.RecentUsage().Blobs, id))
		}
	}
	if len(found) == 0 {
		return ""
	}
	return fmt.Sprintf("node.data (%s) has no cluster, but %s. If node.data is not mounted, stop the server, mount it and start again. "+
		"If it is lost, keep the disks as they are, and run `hawser node replace ADDRESS` or `hawser cluster join ADDRESS` with a member of that cluster. "+
		"For a new cluster, list other directories in node.disks", s.conf.Node.Data, strings.Join(found, ", and "))
}

// CheckUnused returns an error unless a new cluster can have the disks of a node that is not a member.
func (s *Set) CheckUnused() error {
	if s.opening() {
		return cluster.EAGAIN.Errorf("a disk is still being opened, and may hold data of an existing cluster: see the log, and retry")
	}
	if found := s.EarlierCluster(); found != "" {
		return cluster.EEXIST.Errorf("refused to create a cluster: %s", found)
	}
	return nil
}
