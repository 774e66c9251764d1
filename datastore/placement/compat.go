package placement

import (
	"cmp"
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
)

// This file adapts Options to the interfaces that carry policy in a context.
//
// The adapters test for a concrete type, not for a method: a wrapper that embeds
// *Placement or *blob.Client inherits the method, and its own Put would be skipped.

type optionsKey struct{}

func contextOptions(ctx context.Context) Options {
	o, _ := ctx.Value(optionsKey{}).(Options)
	return o
}

// merge fills the unset fields of o from ctx.
func (o Options) merge(ctx context.Context) Options {
	c := contextOptions(ctx)
	o.Disk, o.MinCopies = cmp.Or(o.Disk, c.Disk), cmp.Or(o.MinCopies, c.MinCopies)
	o.Cycle, o.Near = cmp.Or(o.Cycle, c.Cycle), cmp.Or(o.Near, c.Near)
	if !o.Striped {
		o.Stripe, o.Striped = c.Stripe, c.Striped
	}
	o.Upkeep = o.Upkeep || blob.IsUpkeep(ctx)
	o.Urgent = o.Urgent || c.Urgent
	return o
}

// attach returns a context that carries o.
func (o Options) attach(ctx context.Context) context.Context {
	if o.Upkeep {
		ctx = blob.Upkeep(ctx) //lint:ignore SA1019 adapter for the deprecated API
	}
	return context.WithValue(ctx, optionsKey{}, o.merge(ctx))
}

// On returns a context that restricts puts to disks of one class.
//
// Deprecated: Set Options.Disk.
func On(ctx context.Context, disk cluster.DiskClass) context.Context {
	if disk == cluster.AnyDisk {
		return ctx
	}
	return Options{Disk: disk}.attach(ctx)
}

// DiskOf returns the disk class that ctx carries, or AnyDisk. It is for
// implementations of Putter.
func DiskOf(ctx context.Context) cluster.DiskClass { return contextOptions(ctx).Disk }

// In returns a context that directs puts to the replica set of a stripe unit.
//
// Deprecated: Set Options.Stripe.
func In(ctx context.Context, s Stripe) context.Context {
	return Options{Stripe: s, Striped: true}.attach(ctx)
}

// StripeOf returns the stripe unit that ctx carries, if any. It is for
// implementations of Putter.
func StripeOf(ctx context.Context) (Stripe, bool) {
	o := contextOptions(ctx)
	return o.Stripe, o.Striped
}

// Home is HomeSet with the policy that ctx carries.
//
// Deprecated: Use HomeSet.
func (p *Placement) Home(ctx context.Context, g cluster.GroupID, copies uint8) (cluster.ReplicaSetID, bool) {
	return p.HomeSet(g, Options{Copies: copies}.merge(ctx))
}

// Put is Place for replicas, with the policy that ctx carries. It returns only
// when nothing refers to data any more.
func (p *Placement) Put(ctx context.Context, g cluster.GroupID, copies uint8, alloc func() (cluster.BlobID, error), data [][]byte) (placed Placed, abandoned []cluster.BlobID, err error) {
	return p.PutOwned(ctx, g, copies, alloc, data, nil)
}

// PutOwned is Place for replicas, with the policy that ctx carries.
func (p *Placement) PutOwned(ctx context.Context, g cluster.GroupID, copies uint8, alloc func() (cluster.BlobID, error), data [][]byte, release func()) (placed Placed, abandoned []cluster.BlobID, err error) {
	return p.Place(ctx, g, Options{Copies: copies}.merge(ctx), alloc, data, release)
}

// PutCoded is Place for shards, with the policy that ctx carries.
func (p *Placement) PutCoded(ctx context.Context, g cluster.GroupID, code cluster.Code, alloc func() (cluster.BlobID, error), data [][]byte, release func()) (placed Placed, abandoned []cluster.BlobID, err error) {
	return p.Place(ctx, g, Options{Code: code}.merge(ctx), alloc, data, release)
}

// A Putter stores blobs: a *Placement, or a wrapper or replacement for one.
type Putter interface {
	Put(ctx context.Context, g cluster.GroupID, copies uint8, alloc func() (cluster.BlobID, error), data [][]byte) (Placed, []cluster.BlobID, error)
	PutCoded(ctx context.Context, g cluster.GroupID, code cluster.Code, alloc func() (cluster.BlobID, error), data [][]byte, release func()) (Placed, []cluster.BlobID, error)
}

type ownedPutter interface {
	PutOwned(ctx context.Context, g cluster.GroupID, copies uint8, alloc func() (cluster.BlobID, error), data [][]byte, release func()) (Placed, []cluster.BlobID, error)
}

// Place is Placement.Place for any Putter. A Putter other than *Placement
// receives the options in its context.
func Place(ctx context.Context, to Putter, g cluster.GroupID, o Options, alloc func() (cluster.BlobID, error), data [][]byte, release func()) (Placed, []cluster.BlobID, error) {
	if p, ok := to.(*Placement); ok {
		placed, abandoned, err := p.Place(ctx, g, o.merge(ctx), alloc, data, release)
		if len(abandoned) > 0 {
			placed.Abandoned = slices.Min(abandoned)
		}
		return placed, abandoned, err
	}
	ctx = o.attach(ctx)
	if !o.Code.IsZero() {
		release, wait := releaseOrWait(release)
		defer wait()
		return to.PutCoded(ctx, g, o.Code, alloc, data, release)
	}
	if release != nil {
		if p, ok := to.(ownedPutter); ok {
			return p.PutOwned(ctx, g, o.Copies, alloc, data, release)
		}
		defer release()
	}
	return to.Put(ctx, g, o.Copies, alloc, data)
}

// putCopy is blob.Client.PutWith for any Client.
func putCopy(ctx context.Context, to Client, addr string, id cluster.StoreID, key cluster.BlobKey, o blob.PutOptions, sums checksum.Sums, data [][]byte) (segment.Usage, error) {
	if c, ok := to.(*blob.Client); ok {
		return c.PutWith(ctx, addr, id, key, o, sums, data)
	}
	return to.Put(Options{Upkeep: o.Upkeep}.attach(ctx), addr, id, key, o.Meta, sums, data)
}
