package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// WholeCluster takes the place of a volume's name in the jobs and backups of a whole cluster.
const WholeCluster = "/"

// A Cluster is the state in group 0; *member.Node is one.
type Cluster interface {
	RegistryAt(context.Context) (registry.View, error)
	SwapBackupRecord(context.Context, registry.BackupRecord) error
	Now() cluster.Time
	ConfirmedTime() cluster.Time
}

// decodeClusterRecord returns the zero value if the record does not exist.
func decodeClusterRecord[T any](r registry.BackupRecord) (value T, _ error) {
	if r.Version == 0 {
		return value, nil
	}
	if err := json.Unmarshal(r.Data, &value); err != nil {
		return value, fmt.Errorf("decode the record %q: %w", r.Name, err)
	}
	return value, nil
}

// updateClusterRecord stores the result of change, which runs again after a concurrent update. It gets the
// zero value if there is no record, and the record is deleted if it leaves that value.
func updateClusterRecord[T any](ctx context.Context, c Cluster, name string, change func(*T) error) (value T, _ error) {
	none := string(marshal(value))
	for {
		v, err := c.RegistryAt(ctx)
		if err != nil {
			return value, err
		}
		r := v.BackupRecord(name)
		if value, err = decodeClusterRecord[T](r); err != nil {
			return value, err
		}
		if err := change(&value); err != nil {
			return value, err
		}
		r.Data = marshal(value)
		if string(r.Data) == none {
			r.Data = nil
		}
		if len(r.Data) > registry.MaxBackupRecordBytes {
			return value, cluster.EFBIG.Errorf("the record %q exceeds %d bytes", name, registry.MaxBackupRecordBytes)
		}
		switch err := c.SwapBackupRecord(ctx, r); {
		case errors.Is(err, cluster.ENOSPC):
			return value, cluster.ENOSPC.Errorf("the cluster has too many destinations: remove one with `hawser backup cancel DEST --forget`")
		case !errors.Is(err, cluster.ECONFLICT):
			return value, err
		}
	}
}
