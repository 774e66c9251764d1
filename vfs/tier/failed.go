package tier

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"golang.org/x/sync/singleflight"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/objstore"
)

// maxFailedUploads is how many objects of failed uploads a remote may refuse to delete before uploads stop.
const maxFailedUploads = Parallel

// failedUploads holds the objects that may exist although their upload failed. They were
// never proposed, so nothing refers to them. Each retry has a new key, and would otherwise
// leave one more object until the next sweep. A sweep finds those that a crash forgets.
type failedUploads struct {
	mu      sync.Mutex
	objects []volume.ObjectSource
	freeing singleflight.Group // by remote
}

func (f *failedUploads) add(o volume.ObjectSource) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.objects = append(f.objects, o)
}

// free deletes the objects in a remote. It fails if too many remain for another upload to start.
func (f *failedUploads) free(ctx context.Context, open Opener, remote cluster.RemoteID) error {
	_, err, _ := f.freeing.Do(fmt.Sprint(remote), func() (any, error) {
		for {
			o, left := f.first(remote)
			if left == 0 {
				return nil, nil
			}
			store, err := open(remote)
			if err == nil {
				err = objstore.Free(ctx, store, o.Key)
			}
			switch {
			case left < maxFailedUploads && errors.Is(err, objstore.ErrDenied):
				return nil, nil
			case err != nil:
				return nil, fmt.Errorf("delete the objects of failed uploads: %w", err)
			}
			f.remove(o)
		}
	})
	return err
}

// first returns one of a remote's objects, and their number.
func (f *failedUploads) first(remote cluster.RemoteID) (first volume.ObjectSource, n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, o := range slices.Backward(f.objects) {
		if o.Remote == remote {
			first, n = o, n+1
		}
	}
	return first, n
}

func (f *failedUploads) remove(o volume.ObjectSource) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.objects = slices.DeleteFunc(f.objects, func(x volume.ObjectSource) bool { return x == o })
}
