package tier

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/hawserfs/hawser/cluster"
)

// Root begins the key of every object that a cluster's cold tier owns.
const Root = "hawser-tier/"

// A Prefix begins the keys of one volume's uploads. Nothing outside it is ever deleted.
type Prefix string

// PrefixOf returns a volume's prefix. clusterID must include the last recovery: blob ids
// can repeat after one, and the original cluster may still be using the older objects.
func PrefixOf(clusterID string, v cluster.VolumeID) Prefix {
	return Prefix(fmt.Sprintf("%s%s/%d/", Root, clusterID, v))
}

func (p Prefix) key(id cluster.BlobID) string { return fmt.Sprintf("%s%016x", p, uint64(id)) }

// parse is the inverse of key. It returns false for any other object.
func (p Prefix) parse(key string) (cluster.BlobID, bool) {
	n, err := strconv.ParseUint(strings.TrimPrefix(key, string(p)), 16, 64)
	return cluster.BlobID(n), err == nil && p.key(cluster.BlobID(n)) == key
}
