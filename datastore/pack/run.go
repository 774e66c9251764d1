package pack

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
)

// Run packs while the configuration's Lead reports that this node is to, until
// ctx ends: a pass every `every`.
func (p *Packer) Run(ctx context.Context, every time.Duration) {
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-wait.Tick(every):
			if p.cfg.Lead() {
				if err := p.Pack(ctx, now); err != nil {
					p.cfg.Logger.Debug("failed to pack small files", "err", err)
				}
				if err := p.Compact(ctx, now); err != nil {
					p.cfg.Logger.Debug("failed to compact blobs", "err", err)
				}
				p.pass.Store(int64(time.Since(now)))
			}
		}
	}
}
