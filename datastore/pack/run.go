package pack

import (
	"context"
	"errors"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
)

// Run calls Pass at an interval while Config.Lead reports true, until ctx ends. It logs failures.
func (p *Packer) Run(ctx context.Context, every time.Duration) {
	for wait.NextTick(ctx, every) {
		if !p.cfg.Lead() {
			continue
		}
		if err := p.Pass(ctx); err != nil && ctx.Err() == nil {
			p.cfg.Logger.Warn("failed to pack; will retry", "err", err)
		}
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
