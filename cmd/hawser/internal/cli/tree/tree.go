// Package tree runs a command on a tree that spans junctions. It uses only the admin API, and
// makes the calls for one volume once for each volume of the tree.
//
// Nothing is atomic across volumes. A volume that fails stops no other, and the error names it.
// Every operation can be repeated, and then does what is still missing.
package tree

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/inner"
)

// requestTimeout bounds a request that scans nothing. It may read a backup's destination.
const requestTimeout = 2 * time.Minute

// A Tree is a path and the volumes that are in the junctions below it.
type Tree struct {
	client *api.Endpoints
	// Volumes begins with that of the path. Each precedes its inner ones.
	Volumes []api.TreeVolume
}

// Open lists the volumes of the tree at a path.
func Open(ctx context.Context, client *api.Endpoints, path string) (*Tree, error) {
	volumes, err := request(ctx, client.TreeVolumes, path)
	return &Tree{client, volumes}, err
}

// request makes a call with a timeout.
func request[Request, Reply any](ctx context.Context, call func(context.Context, Request) (Reply, error), req Request) (Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return call(ctx, req)
}

// Address returns the path for a request about a volume's part of the tree. An inner volume goes
// by its own name, so that a concurrent change of its junction cannot lead the request elsewhere.
func Address(v api.TreeVolume) string {
	if v.Outer == "" {
		return v.Exact()
	}
	return "/" + v.Volume
}

// A Result is the outcome for one volume.
type Result[T any] struct {
	api.TreeVolume
	Result *T     `json:"result,omitempty"` // nil after an error
	Error  string `json:"error,omitempty"`
}

// Each calls do for all volumes at about the same time.
func (t *Tree) Each[T any](ctx context.Context, do func(context.Context, api.TreeVolume) (T, error)) ([]Result[T], error) {
	values := make([]T, len(t.Volumes))
	outcomes := inner.InParallel(ctx, len(values), func(ctx context.Context, i int) (err error) {
		values[i], err = do(ctx, t.Volumes[i])
		return err
	})
	return t.collect(values, outcomes)
}

// InTurn calls do for one volume after another, and sets no timeout.
func (t *Tree) InTurn[T any](do func(i int, v api.TreeVolume) (T, error)) ([]Result[T], error) {
	values, outcomes := make([]T, len(t.Volumes)), make([]error, len(t.Volumes))
	for i, v := range t.Volumes {
		values[i], outcomes[i] = do(i, v)
	}
	return t.collect(values, outcomes)
}

func (t *Tree) collect[T any](values []T, outcomes []error) ([]Result[T], error) {
	results := make([]Result[T], len(values))
	for i, v := range t.Volumes {
		results[i] = Result[T]{TreeVolume: v, Result: &values[i]}
		if outcomes[i] != nil {
			results[i] = Result[T]{TreeVolume: v, Error: outcomes[i].Error()}
		}
	}
	return results, t.failure(outcomes)
}

// ErrIncomplete marks the error of an operation that has succeeded for some volumes.
var ErrIncomplete = errors.New("the other volumes are done: remove the cause, and repeat the command")

// failure returns the error for the outcomes of all volumes, or nil.
func (t *Tree) failure(outcomes []error) error {
	var failed inner.Failures
	for i, err := range outcomes {
		failed.Add(t.Volumes[i].Volume, err)
	}
	switch {
	case failed.Err() == nil:
		return nil
	case slices.Contains(outcomes, nil):
		return fmt.Errorf("%w\n%w", failed.Err(), ErrIncomplete)
	case !slices.ContainsFunc(outcomes, func(err error) bool { return err.Error() != outcomes[0].Error() }):
		return outcomes[0] // the request is at fault
	}
	return failed.Err()
}

// CheckUnchanged returns an error if the tree has gained a volume since Open.
func (t *Tree) CheckUnchanged(ctx context.Context) error {
	now, err := Open(ctx, t.client, t.Volumes[0].Exact())
	for _, v := range now.Volumes {
		if !slices.ContainsFunc(t.Volumes, func(old api.TreeVolume) bool { return old.ID == v.ID }) {
			return cluster.EAGAIN.Errorf("volume %s has joined the tree meanwhile: repeat the command", v.Volume)
		}
	}
	return err
}

// checkWhole refuses a tree that begins within a volume, before its inner volumes are changed.
func (t *Tree) checkWhole() error {
	if top := t.Volumes[0]; !top.Whole {
		return cluster.EINVAL.Errorf("a snapshot covers a whole volume: use the path /%s, or that of a junction", top.Volume)
	}
	return nil
}
