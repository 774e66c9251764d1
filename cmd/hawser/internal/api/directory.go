package api

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// Permissions are the mode and the owners of a directory.
type Permissions struct {
	Mode uint32 `json:"mode"`
	UID  uint32 `json:"uid"`
	GID  uint32 `json:"gid"`
}

// A Directory describes an existing directory.
type Directory struct {
	Permissions
	Empty  bool `json:"empty"`
	Sealed bool `json:"sealed"`
}

// A DirectoryRequest creates a directory, or sets its permissions.
type DirectoryRequest struct {
	FilePath
	Permissions
}

// CheckDirectoryName returns an error if CreateDirectory would refuse a name.
func CheckDirectoryName(name string) error {
	if volume.CheckName(name) != cluster.OK || name == ".snapshot" {
		return cluster.EINVAL.Errorf("cannot create a directory named %.80q: the name is reserved, or longer than %d bytes", name, cluster.MaxName)
	}
	return nil
}

// A ClassCheck is a valid class in its canonical form.
type ClassCheck struct {
	Class   Class  `json:"class"`
	Problem string `json:"problem,omitempty"` // why the cluster would refuse to set it now
}
