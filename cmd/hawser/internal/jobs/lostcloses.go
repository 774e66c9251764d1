package jobs

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/clientname"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/failover"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	lostClosePoll    = 2 * time.Second
	lostCloseTimeout = 5 * time.Second
)

// runLostCloses closes the files that a crash has left open, if a seal waits for them.
func (cfg *Config) runLostCloses(ctx context.Context, v *member.Volume) {
	wake := wait.NewSignal()
	defer wakeOn[volume.EventSeal](v, wake)()
	never := func() time.Duration { return runner.Never }
	cfg.runOn(ctx, v, runner.Job{
		Name: "lost closes", Leads: v.Group.IsLeader, LeaderChanged: v.Group.Watch, Wake: wake, Every: lostClosePoll,
		Quiet: true, Pause: never, Recheck: never,
		Step: func(ctx context.Context) error {
			if cfg.closeForSeals(ctx, v) {
				wait.Sleep(ctx, lostClosePoll) // each step of another seal would end the runner's pause
				wake.Notify()
			}
			return nil
		},
	})
}

// closeForSeals calls closeLost for each file at which a seal has stopped, and reports whether there was any.
func (cfg *Config) closeForSeals(ctx context.Context, v *member.Volume) (waiting bool) {
	for _, s := range v.View().Seals() {
		if ino, ok := v.View().AwaitedFile(&s); ok {
			waiting = true
			_ = cfg.closeLost(ctx, v, ino, s.Path+"/"+s.Obstacle) // the seal's status names the client meanwhile
		}
	}
	return waiting
}

// closeLost implements lifecycle.Worker.CloseLost.
func (cfg *Config) closeLost(ctx context.Context, v *member.Volume, ino cluster.Ino, path string) error {
	ctx, cancel := context.WithTimeout(ctx, lostCloseTimeout)
	defer cancel()
	clients, err := failover.CloseLost(ctx, cfg.Member, v, ino)
	for _, id := range clients {
		cfg.Logger.Info("closed a file that its client has not used since a node failed", event.Admin.Attr(), "path", path, "client", clientname.Of(cfg.Member, id))
	}
	return err
}
