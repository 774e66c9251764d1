package backup

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A Host is the cluster around a Worker's volume.
type Host interface {
	// Level returns the cluster's feature level.
	Level() cluster.Level
	// Disks returns how many of the cluster's disks are up, and Busy whether any client is active.
	Disks() (ssds, others int)
	Busy() bool
	// Remotes returns the ids of the cluster's remotes by name.
	Remotes() (map[string]cluster.RemoteID, error)
	// Exports returns the exports of the volume's directories, and that of "/". The second
	// list is empty unless the volume is in a junction.
	Exports() ([]Export, []OuterDir, error)
	// Rules returns the volume's lifecycle rules.
	Rules() Rules

	// Fits reports whether the cluster has the disks for a form.
	Fits(Form) (bool, error)
	// AwaitSets waits a while for the replica sets of a form that is new to the volume.
	AwaitSets(context.Context, Form)
	// PutSettled is vfs.Job.PutSettled, and Upload is tier.Mover.Upload. Both use the Worker's Writer.
	PutSettled(ctx context.Context, class cluster.Class, ino cluster.Ino, off uint64, data [][]byte) (volume.NewBlob, error)
	Upload(ctx context.Context, remote cluster.RemoteID, data []byte) (volume.Offload, error)

	// PauseDeletions pauses the automatic deletions of the whole cluster.
	PauseDeletions(context.Context) error
	// RestoreRule adds a rule, unless the volume has it. remotes has all those of the rule.
	RestoreRule(ctx context.Context, rule Rule, remotes RemoteMap) error
}

// A RemoteMap has this cluster's remote for the ids in a backup.
type RemoteMap map[cluster.RemoteID]Remote

// A Remote is one of this cluster's remotes.
type Remote struct {
	ID   cluster.RemoteID
	Name string
}
