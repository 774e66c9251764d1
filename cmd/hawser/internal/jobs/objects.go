package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/vfs/tier"
)

// The interval between listings of a remote grows up to maxListingPause, and starts over on a new
// leader: orphans are likeliest after a crash, and listings cost money.
const maxListingPause = 24 * time.Hour

// A listingSchedule says when to list a prefix again. Its zero value is due.
type listingSchedule struct {
	next  time.Time
	pause time.Duration
	count int // of listings
}

func (s listingSchedule) due() bool { return !time.Now().Before(s.next) }

// done returns the schedule after a listing.
func (s listingSchedule) done(first time.Duration) listingSchedule {
	pause := wait.Backoff{First: first, Max: maxListingPause, Factor: 8}.Delay(s.count + 1)
	return listingSchedule{time.Now().Add(pause), pause, s.count + 1}
}

// blobs returns the reader for background jobs.
func (cfg *Config) blobs() tier.Reader {
	return tier.Reader{Local: cfg.Data.Placement, Open: cfg.Remotes.OpenForJob, Report: cfg.Remotes.Report}
}

// blobsOf is blobs for one volume.
func (cfg *Config) blobsOf(v *member.Volume) backup.BlobReader {
	return func(ctx context.Context, id cluster.BlobID, off uint32, dst []byte) error {
		return cfg.blobs().Read(ctx, v.View(), v.Info.ID, id, off, dst)
	}
}

func (cfg *Config) tierPrefix(id cluster.VolumeID) tier.Prefix {
	return tier.PrefixOf(cfg.Member.Obituary().Cluster, id)
}

// newMover returns a mover for a volume, without its rate limit.
func (cfg *Config) newMover(v *member.Volume) *tier.Mover {
	return &tier.Mover{
		ID: v.Info.ID, Volume: v, Prefix: cfg.tierPrefix(v.Info.ID), Blobs: cfg.blobs(), Now: v.Group.Now,
		Writer: func(ctx context.Context) (tier.Writer, error) { return cfg.writer(ctx, v.Info.ID) },
		SyncKeys: func(ctx context.Context) error {
			_, err := cfg.Member.RegistryAt(ctx)
			return err
		},
	}
}

// objectCollection is the job that deletes a volume's unused objects from the remotes.
func (cfg *Config) objectCollection(v *member.Volume) runner.Job {
	sweeps := map[cluster.RemoteID]listingSchedule{}
	return guardCollection(v, runner.Job{
		Name: "object deletion", Leads: v.Group.IsLeader, Every: cfg.Recode.Every, Begin: func() { clear(sweeps) },
		Step: func(ctx context.Context) error { return cfg.collectObjects(ctx, v, sweeps) },
	})
}

func (cfg *Config) collectObjects(ctx context.Context, v *member.Volume, sweeps map[cluster.RemoteID]listingSchedule) (failure error) {
	r, err := cfg.Member.Registry()
	if err != nil {
		return err
	}
	for _, u := range v.View().RemoteUsage() {
		remote, known := r.Remote(u.Remote)
		if !u.Tier || !known || remote.Removed {
			continue
		}
		store, err := cfg.Remotes.OpenForJob(u.Remote)
		if err != nil {
			continue // the pool reports it
		}
		c := tier.Collector{Volume: guardedObjects{v}, Remote: u.Remote, Store: store, Prefix: cfg.tierPrefix(v.Info.ID)}
		err = c.Collect(ctx, v.ConfirmedTime()-cluster.Time(cfg.FreeDelay))
		// The remote may refuse to delete only some objects.
		if s := sweeps[u.Remote]; (err == nil || errors.Is(err, objstore.ErrDenied)) && s.due() {
			swept := c.Sweep(ctx)
			if err = cmp.Or(err, swept); swept == nil || errors.Is(swept, objstore.ErrDenied) {
				sweeps[u.Remote] = s.done(cfg.Recode.Every)
			}
		}
		if err != nil {
			failure = fmt.Errorf("remote %s: %w", remote.Name, err)
		}
	}
	return failure
}

// purgeSchedules says when to look in each remote for the objects of each purged volume.
type purgeSchedules map[cluster.RemoteID]struct {
	version uint64
	volumes map[cluster.VolumeID]listingSchedule
}

// of returns a remote's schedules. They start over when its settings change, because new
// credentials may allow a listing that was denied.
func (p purgeSchedules) of(r registry.Remote) map[cluster.VolumeID]listingSchedule {
	s, ok := p[r.ID]
	if !ok || s.version != r.Version {
		s.version, s.volumes = r.Version, map[cluster.VolumeID]listingSchedule{}
		p[r.ID] = s
	}
	return s.volumes
}

// PurgeObjects deletes the objects of purged volumes from the remotes until ctx ends. Their
// metadata is gone, so it looks in every remote, and repeats that for uploads that were in flight.
func (j *Jobs) PurgeObjects(ctx context.Context) {
	cfg, schedules := j.cfg, purgeSchedules{}
	cfg.Runner.Run(ctx, runner.Job{
		Name: "object purge", Every: cfg.Recode.Every,
		Leads: func() bool {
			r, err := cfg.Member.Registry()
			return err == nil && firstUp(r) == cfg.Member.Self()
		},
		Step: func(ctx context.Context) error {
			r, failure := cfg.Member.Registry()
			if failure != nil {
				return failure
			}
			for _, remote := range r.Remotes() {
				if remote.Removed {
					continue
				}
				if err := cfg.purgeRemote(ctx, remote, r.Volumes(), schedules.of(remote)); err != nil {
					failure = fmt.Errorf("remote %s: %w", remote.Name, err)
				}
			}
			return failure
		},
	})
}

func (cfg *Config) purgeRemote(ctx context.Context, remote registry.Remote, volumes []registry.Volume, schedules map[cluster.VolumeID]listingSchedule) (refused error) {
	for _, v := range volumes {
		s := schedules[v.ID]
		if v.State != registry.VolumePurged || !s.due() || s.pause == maxListingPause {
			continue
		}
		store, err := cfg.Remotes.OpenForJob(remote.ID)
		if err != nil {
			return err
		}
		n, err := tier.Collector{Store: store, Prefix: cfg.tierPrefix(v.ID)}.Purge(ctx)
		switch {
		case errors.Is(err, tier.ErrNotListed): // the credentials for an imported dataset need not allow that
		case errors.Is(err, objstore.ErrDenied): // the objects of other volumes may not be locked
			refused = cmp.Or(refused, fmt.Errorf("volume %s: %w", v.Name, err))
			continue
		case err != nil:
			return err
		}
		if schedules[v.ID] = s.done(cfg.Recode.Every); n > 0 {
			cfg.Logger.Info("deleted the objects of a purged volume", "volume", v.Name, "remote", remote.Name, "objects", n)
		}
	}
	return refused
}

// PurgeRemote deletes the objects of all purged volumes from a remote now. Nothing does that after the remote's removal.
func (j *Jobs) PurgeRemote(ctx context.Context, remote registry.Remote) error {
	r, err := j.cfg.Member.Registry()
	if err != nil {
		return err
	}
	return j.cfg.purgeRemote(ctx, remote, r.Volumes(), map[cluster.VolumeID]listingSchedule{})
}

// firstUp returns the first node by name that is up.
func firstUp(r registry.View) (first cluster.NodeID) {
	for _, n := range r.Nodes() {
		if n.State == registry.NodeUp && (first == "" || n.ID < first) {
			first = n.ID
		}
	}
	return first
}
