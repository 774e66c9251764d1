package jobs

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/datapath"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/scrub"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/vfs"
)

// Config connects the jobs to a node and holds their settings.
type Config struct {
	Member  *member.Node
	Peer    *peer.Endpoint
	Data    *datapath.Path
	Remotes *remotes.Pool
	Sources source.Opener // of migrations
	// FS returns the file system of the running front-end, or nil if there is none.
	FS     func() *vfs.System
	Logger *slog.Logger
	// Runner is shared with the node's other components, whose jobs List and Problems include.
	Runner *runner.Runner

	FreeDelay    time.Duration // how long garbage stays in the delete queue
	KeepRemoved  time.Duration // the default time in the trash
	Collect      collect.Pace
	Pack, Recode Schedule
	MaxInline    uint64 // bytes; see pack.Config
	// Tuning returns the settings that a reload can change.
	Tuning func() Tuning
}

// Tuning holds the settings that can change while the jobs run.
type Tuning struct {
	LostAfter            time.Duration // how long a store is down before it counts as lost
	RepairParallel       int           // concurrent moves per volume; 0: as many as the disks admit
	Scrub                scrub.Pace
	PackRate, RecodeRate int64 // bytes per second for each volume; see recodeRate for a RecodeRate of 0
}

// limitTo returns a function that waits, as pace.Limit does, for the current value of a rate.
func limitTo(rate func() int64) func(ctx context.Context, n int) error {
	limit := pace.New(rate())
	return func(ctx context.Context, n int) error {
		limit.SetRate(rate())
		return limit.Wait(ctx, n)
	}
}

// A Schedule says when a job rewrites data.
type Schedule struct {
	After time.Duration // minimum age of the data
	Every time.Duration // interval between passes
}

// Jobs holds the background jobs of a node.
type Jobs struct {
	Collectors *Collectors
	Repairs    *Repairs
	Scrubs     *Scrubs
	Packers    *Packers
	Recoders   *Recoders
	Migrations *Migrations

	cfg      *Config
	handlers map[string]Handler // of job records, by type
}

// New returns the jobs without starting any. ctx must last until the node stops.
func New(ctx context.Context, c Config) *Jobs {
	collectors := &Collectors{cfg: &c}
	return &Jobs{
		cfg:        &c,
		handlers:   map[string]Handler{importer.JobType: c.importHandler()},
		Collectors: collectors,
		Repairs:    &Repairs{cfg: &c, collectors: collectors},
		Scrubs:     &Scrubs{cfg: &c, doubts: make(chan placement.Problem, maxDoubts)},
		Packers:    &Packers{cfg: &c},
		Recoders:   &Recoders{cfg: &c, ctx: ctx, helpRate: pace.New(recodeRate)},
		Migrations: &Migrations{cfg: &c, ctx: ctx},
	}
}

// StartVolume runs a volume's jobs in wg until ctx ends or the volume is purged.
func (j *Jobs) StartVolume(ctx context.Context, wg *sync.WaitGroup, v *member.Volume) {
	for _, run := range []func(context.Context, *member.Volume){
		j.Collectors.run, j.Repairs.run, j.Packers.run, j.Recoders.run, j.cfg.runSnapshots, j.cfg.runJunctions,
		j.cfg.runTrash, j.cfg.runTrashSizes, j.runRecords, j.Migrations.run, j.cfg.runRescue,
		j.cfg.runMetadataCount,
	} {
		wg.Go(func() {
			ctx, end := v.While(ctx)
			defer end()
			run(ctx, v)
		})
	}
}

// runOn runs a job of a volume until ctx ends.
func (cfg *Config) runOn(ctx context.Context, v *member.Volume, job runner.Job) {
	job.Subject = v.Name
	cfg.Runner.Run(ctx, job)
}

// wakeOn notifies wake after each event of type E in a volume, and when its state is replaced.
func wakeOn[E fsm.Event](v *member.Volume, wake wait.Signal) (cancel func()) {
	return v.Machine.Listen(func(_ uint64, events []fsm.Event) {
		for _, e := range events {
			switch e.(type) {
			case E, fsm.Restored:
				wake.Notify()
			}
		}
	})
}

// serves reports whether this node's front-end can write to a volume.
func (cfg *Config) serves(v *member.Volume) bool {
	record := v.Record()
	return cfg.FS() != nil && record.State == registry.VolumeLive && record.Pool == cfg.Member.Pool() && !record.Move.Paused()
}

// maintains reports whether this node packs and recodes a live volume. The volume's leader
// does; if it has no nfs role, the pool's first front-end by name that is up. Two nodes at
// once are safe.
func (cfg *Config) maintains(v *member.Volume) bool {
	record := v.Record()
	if !cfg.serves(v) {
		return false
	}
	leader, ok := v.Group.Leader()
	if !ok {
		return false
	}
	self := cfg.Member.Self()
	if leader == self {
		return true
	}
	r, err := cfg.Member.Registry()
	if err != nil {
		return false
	}
	first := cluster.NodeID("")
	for _, x := range r.Nodes() {
		nfs := x.Roles.Has(registry.RoleNFS) && x.Pool == record.Pool
		if x.ID == leader && nfs {
			return false
		}
		if nfs && x.State == registry.NodeUp && (first == "" || x.ID < first) {
			first = x.ID
		}
	}
	return first == self
}

// writer returns a writer of the running front-end.
func (cfg *Config) writer(ctx context.Context, id cluster.VolumeID) (*vfs.Job, error) {
	fs := cfg.FS()
	if fs == nil {
		return nil, cluster.EAGAIN.Errorf("the NFS front-end is not running on this node")
	}
	return fs.Job(ctx, id)
}
