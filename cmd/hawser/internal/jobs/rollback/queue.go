package rollback

import (
	"context"
	"sync"

	"github.com/hawserfs/hawser/cluster"
)

// A Queue makes a node's rollbacks of one directory run one after another, because they would
// share a pin. The zero value is ready for use.
type Queue struct {
	running sync.Map // queueKey to a chan struct{} that is closed when the rollback ends
}

type queueKey struct {
	volume cluster.VolumeID
	dir    cluster.Ino
}

// Do calls run once no other call for the directory is in progress.
func (q *Queue) Do(ctx context.Context, volume cluster.VolumeID, dir cluster.Ino, run func() error) error {
	key, ended := queueKey{volume, dir}, make(chan struct{})
	for {
		other, busy := q.running.LoadOrStore(key, ended)
		if !busy {
			break
		}
		select {
		case <-other.(chan struct{}):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	defer close(ended)
	defer q.running.Delete(key)
	return run()
}
