package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/datastore/pack"
	"github.com/hawserfs/hawser/datastore/recode"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/vfs/adapter"
	"github.com/hawserfs/hawser/vfs/packing"
	"github.com/hawserfs/hawser/vfs/recoding"
	"github.com/hawserfs/hawser/vfs/tier"
)

// recodeParallel is how many blobs of a volume are recoded concurrently.
const recodeParallel = 4

const (
	// recodeRate is how many bytes per second a node recodes, unless ec.rate is set.
	recodeRate = 100 << 20
	// helpAfter is how long a blob is overdue before other front-ends help to encode it.
	helpAfter = 30 * time.Second
	// helpBatch is how many queued blobs, of all shares, a helper examines in one step.
	helpBatch = 1024
	// disksPerEncoder bounds the nodes that encode a volume, so that the disks keep most of their time for clients.
	disksPerEncoder = 8
)

// reportEvery is how often a conversion's progress is committed.
const reportEvery = 2 * time.Second

// Recoders runs erasure coding of cold data and class conversions for the volumes that
// this node maintains.
type Recoders struct {
	cfg *Config
	ctx context.Context // lasts until the node stops
	of  active[cluster.VolumeID, recoder]
	// helpRate limits what this node encodes for all volumes that other nodes maintain.
	helpRate *pace.Limit
}

// recoder recodes one volume.
type recoder struct {
	recoding.View
	cfg     *Config
	ctx     context.Context // lasts until the node stops
	v       *member.Volume
	cold    *recode.Recoder // for the queue of blobs to encode
	hurried *recode.Recoder // for that queue while disks are filling, when no blob waits to become cold
	walks   *recode.Recoder // for conversions
	overdue *recode.Recoder // for this node's share of the queue, while another node maintains the volume
	share   recode.Share    // only the job of helping uses it
	tier    *tier.Mover
	// uploading is set while a conversion moves data to a remote. It pauses the queue of cold files, which would upload the same blobs.
	uploading atomic.Bool
	// converters holds the conversions that run on this node, by directory.
	converters map[cluster.Ino]*converter
}

// run encodes a volume's cold data and runs its conversions, concurrently, until ctx ends.
func (rs *Recoders) run(ctx context.Context, v *member.Volume) {
	cfg := rs.cfg
	x := &recoder{View: recoding.View{View: v.View()}, cfg: cfg, ctx: rs.ctx, v: v, converters: map[cluster.Ino]*converter{}}
	c := recode.Config{
		Group: v.Info.ID, Volume: x, Blobs: cfg.Data.Placement, After: cfg.Recode.After, Parallel: recodeParallel, Upkeep: true,
		Wait: limitTo(func() int64 { return cmp.Or(cfg.Tuning().RecodeRate, recodeRate) }), Logger: cfg.Logger.With("volume", v.Name()),
	}
	mover := &packer{cfg: cfg, v: v}
	stripes := pack.New(pack.Config{
		Volume: packing.View{View: v.View()}, Mover: mover, Home: mover.home,
		Wait: c.Wait, Lead: x.leads, Logger: c.Logger,
	})
	c.Stripe = adapter.Stripe(stripes)
	x.tier = cfg.newMover(v)
	x.tier.Wait = c.Wait
	c.Tier, c.NoSpace = x.tier, func(class cluster.Class) bool { return cfg.Data.NoSpace(v.Info.ID, class) }
	x.cold, x.walks = recode.New(c), recode.New(c)
	hurry := c
	hurry.After = time.Nanosecond
	x.hurried = recode.New(hurry)
	help := c
	help.After += helpAfter
	help.Wait, help.Takes = rs.helpRate.Wait, x.share.Has
	help.Batch = helpBatch
	x.overdue = recode.New(help)
	defer rs.of.add(v.Info.ID, x)()
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, job := range []runner.Job{x.offloading(), x.coding(), x.helping(), x.converting(), x.reviewing(recode.New(c)), cfg.objectCollection(v)} {
		wg.Go(func() { cfg.runOn(ctx, v, job) })
	}
}

// Status returns what the recoders of this node have done.
func (rs *Recoders) Status() (out []RecodeStatus) {
	for _, x := range rs.of.all() {
		c := x.cold.Counters()
		for _, w := range []recode.Counters{x.hurried.Counters(), x.walks.Counters(), x.overdue.Counters()} {
			c.Blobs, c.Bytes, c.Gone, c.Kept, c.Errors = c.Blobs+w.Blobs, c.Bytes+w.Bytes, c.Gone+w.Gone, c.Kept+w.Kept, c.Errors+w.Errors
		}
		c.Blobs, c.Bytes = c.Blobs+x.tier.Moved.Load(), c.Bytes+x.tier.Bytes.Load()
		c.Errors, c.Waiting = c.Errors+x.tier.Errors.Load(), c.Waiting+x.tier.Waiting.Load()
		if c != (recode.Counters{}) && (c.Blobs > 0 || x.leads()) {
			out = append(out, RecodeStatus{Volume: x.v.Name(), Counters: c})
		}
	}
	slices.SortFunc(out, func(a, b RecodeStatus) int { return cmp.Compare(a.Volume, b.Volume) })
	return out
}

func (x *recoder) leads() bool { return x.cfg.maintains(x.v) }

// coding is the job that erasure-codes cold blobs. A step goes through their list once.
func (x *recoder) coding() runner.Job {
	return runner.Job{
		Name: "erasure coding", Leads: x.leads, Every: x.cfg.Recode.Every,
		Step: func(ctx context.Context) (failure error) {
			r := x.cold
			if len(x.ToCode(0, 1)) > 0 && x.disksAreFilling() {
				r = x.hurried
			}
			before := r.Counters().Blobs
			for done := false; !done && ctx.Err() == nil && x.leads() && !r.Idle(x.v.Group.Now()); {
				var err error
				_, done, err = r.Step(ctx, x.v.Group.Now())
				failure = cmp.Or(failure, err)
			}
			if errors.Is(failure, cluster.ENOSPC) && r.Counters().Blobs > before {
				return nil // the copies of those blobs make room for the next step, which writers may be waiting for
			}
			return failure
		},
		Progress: func() string {
			c := x.cold.Counters()
			return fmt.Sprintf("%d blobs encoded, %d waiting", c.Blobs+x.hurried.Counters().Blobs, c.Waiting)
		},
	}
}

// disksAreFilling reports whether a disk is full, or within five points of the clients' watermark. A
// watermark of 100% is for disks whose usage says little.
func (x *recoder) disksAreFilling() bool {
	marks := x.cfg.Data.Space.Marks()
	views, _ := x.cfg.Data.Space.Views()
	return slices.ContainsFunc(views, func(v member.StoreView) bool {
		nearlyFull := marks.Data < 100 && v.Free < marks.Kept(v.Capacity, false)+v.Capacity/20
		return v.Up && (v.Full || nearlyFull)
	})
}

// helping is the job that encodes a share of the overdue blobs of a volume that another node maintains.
// That node goes through the whole queue, and so covers for a helper that is down or does not help.
// The helpers skip the other shares and run ahead of it, so two nodes seldom encode the same blob.
func (x *recoder) helping() runner.Job {
	return runner.Job{
		Name: "help with erasure coding", Every: max(x.cfg.Recode.Every, helpAfter), Quiet: true,
		Step: func(ctx context.Context) error {
			for done := false; !done && ctx.Err() == nil && !x.overdue.Idle(x.v.Group.Now()); {
				x.share = x.currentShare()
				// A replica that lags would encode by classes that have since changed.
				if x.share.Of == 0 || x.v.Sync(ctx) != nil {
					break
				}
				var err error
				if _, done, err = x.overdue.Step(ctx, x.v.Group.Now()); err != nil {
					break // the maintaining node retries these blobs, and reports the cause
				}
			}
			return nil
		},
	}
}

// currentShare returns the share of the queue with which this node should help now, if any.
func (x *recoder) currentShare() (none recode.Share) {
	cfg, record := x.cfg, x.v.Record()
	if cfg.Tuning().RecodeRate != 0 || !cfg.serves(x.v) || x.leads() || len(x.ToCode(0, 1)) == 0 {
		return none
	}
	r, err := cfg.Member.Registry()
	if err != nil {
		return none
	}
	leader, _ := x.v.Group.Leader()
	encoders := []cluster.NodeID{leader}
	for _, n := range r.Nodes() {
		if n.ID != leader && n.Roles.Has(registry.RoleNFS) && n.Pool == record.Pool && n.State == registry.NodeUp {
			encoders = append(encoders, n.ID)
		}
	}
	encoders = encoders[:min(len(encoders), len(r.Stores())/disksPerEncoder)]
	i := slices.Index(encoders, cfg.Member.Self())
	if i < 0 {
		return none
	}
	return recode.Share{Index: i, Of: len(encoders)}
}

// offloading is the job that moves cold files to their remotes.
func (x *recoder) offloading() runner.Job {
	const pausePerFile = 50 * time.Microsecond // keeps the cost of scanning a long queue low
	return runner.Job{
		Name: "offloading", Leads: x.leads, Every: x.cfg.Recode.Every,
		Step: func(ctx context.Context) error {
			return x.tier.Drain(ctx, func() bool { return !x.uploading.Load() && x.leads() })
		},
		Pause: func() time.Duration { return x.cfg.Recode.Every + time.Duration(x.tier.Waiting.Load())*pausePerFile },
		Progress: func() string {
			return fmt.Sprintf("%d blobs moved, %d files waiting", x.tier.Moved.Load(), x.tier.Waiting.Load())
		},
	}
}

// converting is the job that runs class conversions. `hawser class conversions` has their progress.
func (x *recoder) converting() runner.Job {
	return runner.Job{
		Name: "class conversion", Leads: x.leads, Every: x.cfg.Recode.Every, Step: x.convertAll,
		Begin: func() { x.converters = nil }, // another node may have continued them
	}
}

// Writer implements recode.Volume.
func (x *recoder) Writer(ctx context.Context) (recode.Writer, error) {
	return x.cfg.writer(ctx, x.v.Info.ID)
}

// SetClass implements recode.Tree.
func (x *recoder) SetClass(ctx context.Context, ino cluster.Ino, class cluster.Class) error {
	return x.v.SetClass(ctx, ino, class)
}

// A converter is a conversion that this node carries out.
type converter struct {
	*recode.Converter
	initial volume.Conversion // the record when this node started on it
}

// errStopped ends a conversion on this node.
var errStopped = errors.New("the conversion has ended or moved to another node")

// convertAll makes one pass of each running conversion.
func (x *recoder) convertAll(ctx context.Context) (failure error) {
	all := x.Conversions()
	slices.SortFunc(all, func(a, b volume.Conversion) int { return cmp.Compare(a.ID, b.ID) })
	running := map[cluster.Ino]*converter{}
	for _, c := range all {
		if c.State != volume.Converting || ctx.Err() != nil || !x.leads() {
			continue
		}
		k := x.converters[c.Dir]
		if k == nil || k.initial.ID != c.ID {
			k = &converter{initial: c}
			root, _ := x.Inode(c.Dir)
			to := recode.Conversion{
				Dir: c.Dir, Copies: c.Copies, MinCopies: c.MinCopies, Code: c.Code, Disk: c.Disk, Unit: c.Unit, ReadAhead: c.ReadAhead, Begun: c.Begun,
				Remote: c.Remote, RemoteAfter: c.RemoteAfter, CopyImported: c.CopyImported, File: root.Type == cluster.TypeRegular,
			}
			if len(x.RemoteUsage()) > 0 {
				to.Parallel = tier.Parallel
			}
			k.Converter = x.walks.Convert(to, x, func() error { return x.proceed(&c) })
		}
		running[c.Dir] = k
		if err := x.convert(ctx, k); err != nil {
			failure = fmt.Errorf("%s: %w", bytename.Path(c.Path), err)
		}
	}
	x.converters = running // forget conversions that another node may continue
	return failure
}

// proceed returns errStopped if this node must not continue a conversion.
func (x *recoder) proceed(c *volume.Conversion) error {
	if now, ok := x.Conversion(c.Dir); !ok || now.ID != c.ID || now.State != volume.Converting || !x.leads() {
		return errStopped
	}
	return nil
}

// convert runs one pass of a conversion, and commits its progress during and after it.
func (x *recoder) convert(ctx context.Context, k *converter) error {
	overlap := x.Overlap(k.initial)
	if overlap.Superseded() && !k.initial.CopyImported {
		x.cfg.Logger.Info("cancelled a class conversion, because a later one covers all its files", "volume", x.v.Name(), "path", k.initial.Path)
		x.report(ctx, k, volume.ConversionCancelled)
		return nil
	}
	k.Exclude(overlap.Excludes)
	x.uploading.Store(k.initial.Remote != 0)
	defer x.uploading.Store(false)
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for wait.Sleep(ctx, reportEvery) {
			x.report(ctx, k, volume.Converting)
		}
	})
	done, err := k.Pass(ctx)
	cancel()
	wg.Wait()
	switch {
	case errors.Is(err, errStopped):
	case err != nil:
		return err
	default:
		state := volume.Converting
		if done {
			state = volume.Converted
		}
		x.report(x.ctx, k, state)
		x.cfg.Logger.Info("finished class conversion pass", "volume", x.v.Name(), "path", k.initial.Path, "done", done, "progress", k.Progress())
		return k.Failure()
	}
	return nil
}

// report commits a conversion's progress.
func (x *recoder) report(ctx context.Context, k *converter, state volume.ConversionState) {
	p, c := k.Progress(), k.initial
	c.State = state
	c.Pass += p.Pass
	c.Walked, c.Kept = p.Walked, p.Kept
	c.Files = max(p.Files, p.Walked)
	c.Blobs, c.Bytes, c.Errors = c.Blobs+p.Blobs, c.Bytes+p.Bytes, c.Errors+p.Errors
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if _, err := x.v.PutConversion(ctx, c); err != nil && !errors.Is(err, cluster.ENOENT) && ctx.Err() == nil {
		x.cfg.Logger.Debug("failed to record class conversion progress", "volume", x.v.Name(), "err", err)
	}
}

// RecodeStatus holds the recoding counters of one volume on this node.
type RecodeStatus struct {
	Volume string `json:"volume"`
	recode.Counters
}
