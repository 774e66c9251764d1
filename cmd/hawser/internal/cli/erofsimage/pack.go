package erofsimage

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/shardset"
	"github.com/hawserfs/hawser/internal/bytename"
)

// DefaultImageSize is the usual value of Options.ImageSize.
const DefaultImageSize = 16 << 30

// Options describes what to pack.
type Options struct {
	Source, Dest string
	ImageSize    int64 // in bytes; only an image with a single file is planned larger
	Jobs         int   // images written at a time

	// Progress, if set, is called by one goroutine at a time. done is from 0 to 1.
	Progress func(done float64, status string)
	// LostACL, if set, is called for each entry with an ACL, with the permissions that it has in the image.
	LostACL func(path string, mode fs.FileMode)
}

// A Result is what Pack did.
type Result struct {
	Index
	Reused  int              `json:"reused_images"` // finished by an earlier run
	Skipped shardset.Tally   `json:"skipped,omitempty"`
	Notes   shardset.Tally   `json:"notes,omitempty"` // entries that the images do not reproduce exactly
	Readers shardset.Readers `json:"readers"`
}

// Pack writes the images of o.Source to o.Dest, which must be new, empty, or the destination of an
// earlier run with the same source and options.
func Pack(ctx context.Context, o Options) (*Result, error) {
	if err := shardset.CheckOptions(o.ImageSize, o.Jobs); err != nil {
		return nil, err
	}
	dest, err := shardset.OpenDestination(o.Source, o.Dest)
	if err != nil {
		return nil, err
	}
	defer dest.Close()
	spool, err := shardset.NewSpool[entry]()
	if err != nil {
		return nil, err
	}
	defer spool.Close()
	if o.Progress == nil {
		o.Progress = func(float64, string) {}
	}

	scan := scanner{Options: o, dest: dest, sorter: shardset.NewSorter(spool, compareEntries), posixACLs: shardset.ShowsPOSIXACLs(o.Source)}
	if err := scan.visit(ctx, rootPath); err != nil {
		return nil, err
	}
	if scan.files == 0 {
		return nil, fmt.Errorf("%s has no files to pack", bytename.Path(o.Source))
	}
	o.Progress(0, fmt.Sprintf("sorting %d files", scan.files))
	plan, err := makePlan(ctx, scan.sorter, spool, o.ImageSize)
	if err != nil {
		return nil, err
	}
	if err := dest.Claim(plan.fingerprint); err != nil {
		return nil, err
	}
	r := &Result{Format: indexFormat, Files: scan.files, Skipped: scan.skipped, Notes: scan.notes, Readers: dest.Readers()}
	r.Reused, err = writeImages(ctx, o, plan, dest)
	if err != nil {
		return nil, err
	}
	for i := range plan.parts {
		name := imageName(i, len(plan.parts))
		size, err := checkImage(filepath.Join(o.Dest, name))
		if err != nil {
			return nil, err
		}
		r.Images = append(r.Images, Image{Name: name, Bytes: size})
		r.Bytes += size
	}
	if err := shardset.PublishIndex(dest, r.Index); err != nil {
		return nil, err
	}
	return r, nil
}

// writeImages writes the images that dest lacks, and returns how many it already had.
func writeImages(ctx context.Context, o Options, p *plan, dest *shardset.Destination) (reused int, err error) {
	shards := make([]shardset.Shard, len(p.parts))
	for i, part := range p.parts {
		shards[i] = shardset.Shard{
			Name: imageName(i, len(p.parts)), Bytes: part.bytes,
			IsWhole: func(path string) bool {
				_, err := checkImage(path)
				return err == nil
			},
			Write: func(ctx context.Context, w io.WriteSeeker) error { return writeImage(ctx, w, o.Source, part.entries) },
			Amend: renumber,
		}
	}
	status := fmt.Sprintf("writing %d images", len(shards))
	return dest.WriteMissing(ctx, shards, o.Jobs, func(done float64) { o.Progress(done, status) })
}
