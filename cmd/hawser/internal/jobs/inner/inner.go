// Package inner extends the work on a volume to its inner volumes: those in its junctions.
//
// A schedule that includes junctions is passed on, each time it runs, to the volumes that are in
// them then. Each of those gets a schedule of its own, which includes junctions in turn. So
// an inner volume stays protected while the pool of the outer one is down, and after it has left
// its junction. A volume that cannot be reached fails the outer job, which health reports.
package inner

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

const (
	// callTimeout bounds the call for one volume. It outlasts a failover.
	callTimeout = 30 * time.Second
	parallelism = 16
	// maxNamed bounds the names in a message.
	maxNamed = 10
	// maxCauses bounds the different errors in a message.
	maxCauses = 5
)

// A Volume is in a junction.
type Volume struct {
	Name string
	ID   cluster.VolumeID
	Path string // of the junction in the outer volume, such as "/a/b"
}

// Of returns the volumes on a volume's pins, except for those that are being removed. A junction's
// record precedes its pin, so r must be read after the pins.
func Of(pins []volume.Junction, r registry.View) (list []Volume) {
	for _, pin := range pins {
		if r.Junction(pin.ID).State < registry.JunctionRemoving {
			target, _ := r.Volume(pin.Target)
			list = append(list, Volume{Name: target.Name, ID: pin.Target, Path: pin.Path})
		}
	}
	return list
}

// A Lister returns the current inner volumes of one volume.
type Lister func(context.Context) ([]Volume, error)

// Each calls do for every current inner volume, as InParallel does. Its error names those that have failed.
func (list Lister) Each(ctx context.Context, do func(context.Context, Volume) error) error {
	volumes, err := list(ctx)
	if err != nil {
		return fmt.Errorf("the volumes in its junctions: %w", err)
	}
	var failed Failures
	for i, err := range InParallel(ctx, len(volumes), func(ctx context.Context, i int) error { return do(ctx, volumes[i]) }) {
		failed.Add(volumes[i].Name, err)
	}
	return failed.Err()
}

// InParallel calls do for 0 to n-1, each with a timeout, and returns all outcomes. A failure stops no other call.
func InParallel(ctx context.Context, n int, do func(ctx context.Context, i int) error) []error {
	outcomes := make([]error, n)
	var g errgroup.Group
	g.SetLimit(parallelism)
	for i := range n {
		g.Go(func() error {
			call, cancel := context.WithTimeout(ctx, callTimeout)
			defer cancel()
			outcomes[i] = do(call, i)
			if errors.Is(outcomes[i], context.DeadlineExceeded) && ctx.Err() == nil {
				outcomes[i] = cluster.EAGAIN.Errorf("no answer within %v", callTimeout)
			}
			return nil
		})
	}
	_ = g.Wait() // the errors are in outcomes
	return outcomes
}

// Failures collects the errors of volumes. Equal ones are reported once.
type Failures struct {
	causes  []error
	volumes map[string][]string // by the text of their cause
	others  []string            // the volumes whose causes exceed maxCauses
}

// Add records the outcome for a volume, unless it is nil.
func (f *Failures) Add(name string, err error) {
	if err == nil {
		return
	}
	if f.volumes == nil {
		f.volumes = map[string][]string{}
	}
	text := err.Error()
	if f.volumes[text] == nil && len(f.causes) == maxCauses {
		f.others = append(f.others, name)
		return
	}
	if f.volumes[text] == nil {
		f.causes = append(f.causes, err)
	}
	f.volumes[text] = append(f.volumes[text], name)
}

// Err returns an error such as "volumes a, b: CAUSE; volume c: CAUSE", or nil.
func (f *Failures) Err() (err error) {
	for _, cause := range f.causes {
		next := fmt.Errorf("%s: %w", Names(f.volumes[cause.Error()]), cause)
		if err != nil {
			next = fmt.Errorf("%w; %w", err, next)
		}
		err = next
	}
	if len(f.others) > 0 {
		return fmt.Errorf("%w; and also %s", err, Names(f.others))
	}
	return err
}

// Names returns "volume a" or "volumes a, b", and abridges a long list.
func Names(volumes []string) string {
	switch n := len(volumes); {
	case n == 1:
		return "volume " + volumes[0]
	case n > maxNamed:
		return fmt.Sprintf("volumes %s and %d more", strings.Join(volumes[:maxNamed], ", "), n-maxNamed)
	}
	return "volumes " + strings.Join(volumes, ", ")
}
