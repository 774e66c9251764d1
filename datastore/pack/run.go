package pack

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/internal/runner"
)

// Job returns the job that calls Pass at an interval while Config.Lead reports true.
func (p *Packer) Job(every time.Duration) runner.Job {
	return runner.Job{
		Name: "packing", Leads: p.cfg.Lead, Every: every, Step: p.Pass,
		Progress: func() string {
			c := p.Counters()
			return fmt.Sprintf("%d blobs written, %d files waiting", c.Blobs, c.Waiting)
		},
	}
}

// Pass packs small files and compacts underused blobs once. Unlike Pack and Compact, it
// also fails if it had to skip data that could not be read or written.
func (p *Packer) Pass(ctx context.Context) error {
	now := time.Now()
	err := errors.Join(p.Pack(ctx, now), p.Compact(ctx, now))
	p.pass.Store(int64(time.Since(now)))
	if skipped := p.skipped.Swap(nil); err == nil && skipped != nil {
		return *skipped
	}
	return err
}
