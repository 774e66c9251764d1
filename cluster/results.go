package cluster

import (
	"crypto/sha256"
	"fmt"
)

// ServerOwner returns the name under which clients know an identity of a cluster.
func (i IdentityID) ServerOwner(clusterID string) string { return fmt.Sprintf("%s/%d", clusterID, i) }

// V3SessionPrefix returns the first bytes of the session ids under which volumes store the
// results of an identity's NFSv3 and NFSv4.0 calls. It is a stored format: never change it.
func V3SessionPrefix(serverOwner string) [8]byte {
	sum := sha256.Sum256([]byte("v3 " + serverOwner))
	return [8]byte(sum[:])
}
