package node

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/admin"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/datastore/pack"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/packing"
)

// packers are the packers of this node's volumes.
type packers struct {
	n  *Node
	mu sync.Mutex
	of map[cluster.VolumeID]*packer
}

// A packer packs one volume while it is this node's to do.
type packer struct {
	n *Node
	v *member.Volume
	*pack.Packer
}

// run packs a volume until ctx ends.
func (ps *packers) run(ctx context.Context, v *member.Volume) {
	n := ps.n
	p := &packer{n: n, v: v}
	p.Packer = pack.New(pack.Config{
		Volume: packing.View{View: v.View()}, Mover: p, After: n.conf.Pack.After, Lead: p.leads,
		Wait: pace.New(int64(n.conf.Pack.Rate)).Wait, Logger: n.log.With("volume", v.Name()),
	})
	ps.mu.Lock()
	ps.of[v.Info.ID] = p
	ps.mu.Unlock()
	p.Run(ctx, n.conf.Pack.Every)
	ps.mu.Lock()
	defer ps.mu.Unlock()
	delete(ps.of, v.Info.ID)
}

// status returns what the packers of this node have done.
func (ps *packers) status() (out []admin.Packing) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range ps.of {
		if c := p.Counters(); p.leads() || c.Blobs > 0 {
			out = append(out, admin.Packing{Volume: p.v.Name(), Counters: c})
		}
	}
	slices.SortFunc(out, func(a, b admin.Packing) int { return cmp.Compare(a.Volume, b.Volume) })
	return out
}

// leads reports whether this node packs.
func (p *packer) leads() bool { return p.n.upkeeps(p.v) }

// upkeeps reports whether this node looks after a volume's data in the
// background, unless that is deleted: the volume's leader does, or, where that is no front-end, the first
// front-end that is up, by name. Two at a time do no harm.
func (n *Node) upkeeps(v *member.Volume) bool {
	if n.frontEnd() == nil || v.Record().State != registry.VolumeLive {
		return false
	}
	leader, ok := v.Group.Leader()
	if !ok {
		return false
	}
	self := cluster.NodeID(n.conf.Node.Name)
	if leader == self {
		return true
	}
	r, err := n.member.Registry()
	if err != nil {
		return false
	}
	first := cluster.NodeID("")
	for _, x := range r.Nodes() {
		nfs := x.Roles.Has(registry.RoleNFS)
		if x.ID == leader && nfs {
			return false
		}
		if nfs && x.State == registry.NodeUp && (first == "" || x.ID < first) {
			first = x.ID
		}
	}
	return first == self
}

// Read implements pack.Mover.
func (p *packer) Read(ctx context.Context, id cluster.BlobID, off uint32, dst []byte) error {
	view := p.v.View()
	b, ok := view.Blob(id)
	if !ok {
		return cluster.ENOBLOB
	}
	set, ok := view.ReplicaSet(b.Set)
	if !ok {
		return cluster.ENOBLOB
	}
	c := placement.Coded{Blob: b.Stored, Len: b.Len, Code: set.Code, Members: set.Members}
	return placement.Fill(ctx, p.n.data.placement, p.v.Info.ID, c, off, dst)
}

// Put implements pack.Mover.
func (p *packer) Put(ctx context.Context, class pack.Class, data []byte) (pack.Placed, error) {
	job, err := p.job(ctx)
	if err != nil {
		return pack.Placed{}, err
	}
	c := cluster.Class{Copies: class.Copies, Code: class.Code, Disk: class.Disk, Unit: class.Stripe.Unit}
	b, err := job.PutWith(ctx, c, packOptions(class), [][]byte{data})
	return packing.Placed(b), err
}

// home implements pack.Config.Home.
func (p *packer) home(_ context.Context, class pack.Class) (cluster.ReplicaSetID, bool) {
	return p.n.data.placement.HomeSet(p.v.Info.ID, packOptions(class))
}

// packOptions returns the placement of a packed blob. min_copies=1 is treated as
// the default, because packing can wait for a second store.
func packOptions(c pack.Class) placement.Options {
	o := placement.Options{
		Copies: c.Copies, Disk: c.Disk,
		Stripe: placement.Stripe{Of: uint64(c.Stripe.Ino), Unit: c.Stripe.Number}, Striped: c.Stripe.Unit != cluster.NoUnit,
	}
	if c.MinCopies > 1 {
		o.MinCopies = c.MinCopies
	}
	return o
}

// Relocate implements pack.Mover. A blob of a front-end before this one is
// refused, as its writer is fenced.
func (p *packer) Relocate(ctx context.Context, blobs []pack.Placed, moves []pack.Move, done []pack.Mark) (int, error) {
	job, err := p.job(ctx)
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

// job returns a writer of the present front-end.
func (p *packer) job(ctx context.Context) (*vfs.Job, error) {
	front := p.n.frontEnd()
	if front == nil {
		return nil, fmt.Errorf("this node does not serve now: %w", cluster.EAGAIN)
	}
	return front.fs.Job(ctx, p.v.Info.ID)
}
