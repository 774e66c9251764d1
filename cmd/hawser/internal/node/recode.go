package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/admin"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/datastore/pack"
	"github.com/hawserfs/hawser/datastore/recode"
	"github.com/hawserfs/hawser/vfs/packing"
	"github.com/hawserfs/hawser/vfs/recoding"
)

// recodeParallel is how many blobs of a volume are given another form at a time.
const recodeParallel = 4

// reportEvery is how often it is written down how far a conversion is.
const reportEvery = 2 * time.Second

// recoders give the blobs of this node's volumes other forms.
type recoders struct {
	n  *Node
	mu sync.Mutex
	of map[cluster.VolumeID]*recoder
}

// A recoder does that for one volume while it is this node's to do.
type recoder struct {
	recoding.View
	n     *Node
	v     *member.Volume
	cold  *recode.Recoder // of the list of blobs to be coded
	walks *recode.Recoder // of conversions
	// converters are those of the conversions that run here, by directory.
	converters map[cluster.Ino]*converter
}

// run recodes a volume until ctx ends: what has become cold, and beside
// it what is to be converted.
func (rs *recoders) run(ctx context.Context, v *member.Volume) {
	n := rs.n
	x := &recoder{View: recoding.View{View: v.View()}, n: n, v: v, converters: map[cluster.Ino]*converter{}}
	c := recode.Config{
		Group: v.Info.ID, Volume: x, Blobs: n.data.placement, After: n.conf.EC.After, Parallel: recodeParallel, Upkeep: true,
		Wait: pace.New(int64(n.conf.EC.Rate)).Wait, Logger: n.log.With("volume", v.Name()),
	}
	mover := &packer{n: n, v: v}
	stripes := pack.New(pack.Config{
		Volume: packing.View{View: v.View()}, Mover: mover, Home: mover.home, Wait: c.Wait, Lead: x.leads, Logger: c.Logger,
	})
	c.Stripe = func(ctx context.Context, ino cluster.Ino, going func() error) (blobs, bytes, kept uint64, err error) {
		did, err := stripes.Stripe(ctx, ino, going)
		return did.Blobs, did.Bytes, did.Kept, err
	}
	x.cold, x.walks = recode.New(c), recode.New(c)
	rs.mu.Lock()
	rs.of[v.Info.ID] = x
	rs.mu.Unlock()
	defer func() {
		rs.mu.Lock()
		defer rs.mu.Unlock()
		delete(rs.of, v.Info.ID)
	}()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for pause(ctx, n.conf.EC.Every) {
			x.codeCold(ctx)
		}
	})
	for pause(ctx, n.conf.EC.Every) {
		x.convertAll(ctx)
	}
}

// status returns what the recoders of this node have done.
func (rs *recoders) status() (out []admin.Recoding) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, x := range rs.of {
		c, w := x.cold.Counters(), x.walks.Counters()
		c.Blobs, c.Bytes, c.Gone, c.Kept, c.Errors = c.Blobs+w.Blobs, c.Bytes+w.Bytes, c.Gone+w.Gone, c.Kept+w.Kept, c.Errors+w.Errors
		if c != (recode.Counters{}) && (c.Blobs > 0 || x.leads()) {
			out = append(out, admin.Recoding{Volume: x.v.Name(), Counters: c})
		}
	}
	slices.SortFunc(out, func(a, b admin.Recoding) int { return cmp.Compare(a.Volume, b.Volume) })
	return out
}

func (x *recoder) leads() bool { return x.n.upkeeps(x.v) }

// codeCold goes through the list of blobs to be coded once.
func (x *recoder) codeCold(ctx context.Context) {
	for done := false; !done && ctx.Err() == nil && x.leads() && !x.cold.Idle(now()); {
		var err error
		if _, done, err = x.cold.Step(ctx, now()); err != nil && ctx.Err() == nil {
			x.n.log.Debug("coding cold blobs", "volume", x.v.Name(), "err", err)
		}
	}
}

// Writer implements recode.Volume.
func (x *recoder) Writer(ctx context.Context) (recode.Writer, error) {
	front := x.n.frontEnd()
	if front == nil {
		return nil, fmt.Errorf("this node does not serve now: %w", cluster.EAGAIN)
	}
	return front.fs.Job(ctx, x.v.Info.ID)
}

// SetClass implements recode.Tree.
func (x *recoder) SetClass(ctx context.Context, ino cluster.Ino, class cluster.Class) error {
	return x.v.SetClass(ctx, ino, class)
}

// A converter is a conversion that this node carries out.
type converter struct {
	*recode.Converter
	was volume.Conversion // as it was taken up
}

// errOver says that a conversion is not this node's to go on with.
var errOver = errors.New("the conversion was ended, or another node goes on with it")

// convertAll makes a pass of each conversion that runs.
func (x *recoder) convertAll(ctx context.Context) {
	all := x.Conversions()
	slices.SortFunc(all, func(a, b volume.Conversion) int { return cmp.Compare(a.ID, b.ID) })
	running := map[cluster.Ino]*converter{}
	for _, c := range all {
		if c.State != volume.Converting || ctx.Err() != nil || !x.leads() {
			continue
		}
		k := x.converters[c.Dir]
		if k == nil || k.was.ID != c.ID {
			k = &converter{was: c}
			k.Converter = x.walks.Convert(
				recode.Conversion{Dir: c.Dir, Copies: c.Copies, MinCopies: c.MinCopies, Code: c.Code, Disk: c.Disk, Unit: c.Unit, Begun: c.Begun}, x, func() error { return x.going(&c) })
		}
		running[c.Dir] = k
		x.convert(ctx, k)
	}
	x.converters = running // what another node has gone on with is taken up anew
}

// going returns why a conversion is not to go on here.
func (x *recoder) going(c *volume.Conversion) error {
	if now, ok := x.Conversion(c.Dir); !ok || now.ID != c.ID || now.State != volume.Converting || !x.leads() {
		return errOver
	}
	return nil
}

// convert makes a pass of a conversion, and writes down how far it is meanwhile
// and afterwards.
func (x *recoder) convert(ctx context.Context, k *converter) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for pause(ctx, reportEvery) {
			x.report(ctx, k, volume.Converting)
		}
	})
	done, err := k.Pass(ctx)
	cancel()
	wg.Wait()
	switch {
	case errors.Is(err, errOver):
	case err != nil:
		x.n.log.Info("a conversion is interrupted; it will be gone on with", "volume", x.v.Name(), "path", k.was.Path, "err", err)
	default:
		state := volume.Converting
		if done {
			state = volume.Converted
		}
		x.report(x.n.ctx, k, state)
		x.n.log.Info("a conversion", "volume", x.v.Name(), "path", k.was.Path, "done", done, "progress", k.Progress())
	}
}

// report writes down how far a conversion is.
func (x *recoder) report(ctx context.Context, k *converter, state volume.ConversionState) {
	p, c := k.Progress(), k.was
	c.State = state
	c.Pass += p.Pass
	c.Walked, c.Kept = p.Walked, p.Kept
	c.Files = max(p.Files, p.Walked)
	c.Blobs, c.Bytes, c.Errors = c.Blobs+p.Blobs, c.Bytes+p.Bytes, c.Errors+p.Errors
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if _, err := x.v.PutConversion(ctx, c); err != nil && !errors.Is(err, cluster.ENOENT) && ctx.Err() == nil {
		x.n.log.Debug("a conversion's progress was not written down", "volume", x.v.Name(), "err", err)
	}
}
