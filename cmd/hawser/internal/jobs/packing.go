package jobs

import (
	"cmp"
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/pack"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/vfs/adapter"
	"github.com/hawserfs/hawser/vfs/packing"
)

// Packers runs packing for the volumes that this node maintains.
type Packers struct {
	cfg *Config
	of  active[cluster.VolumeID, packer]
}

// packer packs one volume.
type packer struct {
	cfg *Config
	v   *member.Volume
	*pack.Packer
}

// run packs a volume until ctx ends.
func (ps *Packers) run(ctx context.Context, v *member.Volume) {
	cfg := ps.cfg
	p := &packer{cfg: cfg, v: v}
	p.Packer = pack.New(pack.Config{
		Volume: packing.View{View: v.View()}, Mover: ps.Mover(v), After: cfg.Pack.After, Lead: p.leads,
		Wait: limitTo(func() int64 { return cfg.Tuning().PackRate }), Logger: cfg.Logger.With("volume", v.Name()), MaxInline: cfg.MaxInline,
	})
	defer ps.of.add(v.Info.ID, p)()
	cfg.runOn(ctx, v, p.Job(cfg.Pack.Every))
}

// Status returns what the packers of this node have done.
func (ps *Packers) Status() (out []PackStatus) {
	for _, p := range ps.of.all() {
		if c := p.Counters(); p.leads() || c.Blobs > 0 {
			out = append(out, PackStatus{Volume: p.v.Name(), Counters: c})
		}
	}
	slices.SortFunc(out, func(a, b PackStatus) int { return cmp.Compare(a.Volume, b.Volume) })
	return out
}

// Mover returns the pack.Mover of a volume.
func (ps *Packers) Mover(v *member.Volume) pack.Mover { return &packer{cfg: ps.cfg, v: v} }

// leads reports whether this node packs.
func (p *packer) leads() bool { return p.cfg.maintains(p.v) }

// Read implements pack.Mover.
func (p *packer) Read(ctx context.Context, id cluster.BlobID, off uint32, dst []byte) error {
	c, err := adapter.Location(p.v.View(), id)
	if err != nil {
		return err
	}
	return p.cfg.Data.Placement.Fill(ctx, p.v.Info.ID, c, off, dst)
}

// Put implements pack.Mover.
func (p *packer) Put(ctx context.Context, class pack.Class, data []byte) (pack.Placed, error) {
	job, err := p.cfg.writer(ctx, p.v.Info.ID)
	if err != nil {
		return pack.Placed{}, err
	}
	c := cluster.Class{Copies: class.Copies, Code: class.Code, Disk: class.Disk, Unit: class.Stripe.Unit}
	b, err := job.Put(ctx, c, packOptions(class), [][]byte{data})
	return packing.Placed(b), err
}

// home implements pack.Config.Home.
func (p *packer) home(_ context.Context, class pack.Class) (cluster.ReplicaSetID, bool) {
	return p.cfg.Data.Placement.HomeSet(p.v.Info.ID, packOptions(class))
}

// packOptions returns the placement of a packed blob. min_copies=1 is treated as
// the default, because packing can wait for a second store.
func packOptions(c pack.Class) placement.Options {
	o := placement.Options{Copies: c.Copies, Disk: c.Disk}
	if stripe := (placement.Stripe{Of: uint64(c.Stripe.Ino), Unit: c.Stripe.Number}); c.Stripe.Default {
		o.Cycle, o.Near = stripe, c.Stripe.Near
	} else {
		o.Stripe, o.Striped = stripe, c.Stripe.Unit != cluster.NoUnit
	}
	if c.MinCopies > 1 {
		o.MinCopies = c.MinCopies
	}
	return o
}

// Relocate implements pack.Mover. It refuses a blob that an earlier front-end wrote, because
// that writer is fenced.
func (p *packer) Relocate(ctx context.Context, blobs []pack.Placed, moves []pack.Move, done []pack.Mark) (int, error) {
	job, err := p.cfg.writer(ctx, p.v.Info.ID)
	if err != nil {
		return 0, err
	}
	c := packing.Command(blobs, moves, done)
	body, err := job.Propose(ctx, c, c.Blobs)
	if err != nil {
		return 0, err
	}
	return packing.Did(body, len(moves))
}

// PackStatus holds the packing counters of one volume on this node.
type PackStatus struct {
	Volume string `json:"volume"`
	pack.Counters
}
