// Package webdataset packs a directory tree into WebDataset tar shards.
//
// Pack scans the tree, sorts the file list on disk, divides it into shards and then
// writes these in parallel. The shards depend only on the options and on the names
// and contents of the files.
package webdataset

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/shardset"
	"github.com/hawserfs/hawser/internal/bytename"
)

// Options describes what to pack.
type Options struct {
	Source, Dest string
	ShardSize    int64 // target size in bytes
	Shuffle      bool  // order samples by a hash of Seed and key, instead of by key
	Seed         uint64
	Jobs         int // shards written at a time
	// DottedFields lets a sample have fields such as left.jpg. Otherwise those are taken for samples that would be merged.
	DottedFields bool

	// Progress, if set, is called by one goroutine at a time. done is from 0 to 1.
	Progress func(done float64, status string)
}

// A Shard describes one tar file.
type Shard struct {
	Name    string `json:"name"`
	Samples int64  `json:"samples"`
	Bytes   int64  `json:"bytes"`
}

// An Index lists a dataset's shards. Pack stores it last, as index.json.
type Index struct {
	Samples int64   `json:"samples"`
	Files   int64   `json:"files"`
	Bytes   int64   `json:"bytes"`
	Shards  []Shard `json:"shards"`
}

// A Result is what Pack did.
type Result struct {
	Index
	Reused  int              `json:"reused_shards"` // finished by an earlier run
	Skipped shardset.Tally   `json:"skipped,omitempty"`
	Readers shardset.Readers `json:"readers"`
}

// Pack writes the shards of o.Source to o.Dest, which must be new, empty, or the
// destination of an earlier run with the same source and options.
func Pack(ctx context.Context, o Options) (*Result, error) {
	if err := shardset.CheckOptions(o.ShardSize, o.Jobs); err != nil {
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
	if err := scan.directory(ctx, ""); err != nil {
		return nil, err
	}
	if scan.files == 0 {
		return nil, fmt.Errorf("%s has no files to pack; their names must have the form KEY.EXTENSION", bytename.Path(o.Source))
	}
	o.Progress(0, fmt.Sprintf("sorting %d files", scan.files))
	plan, err := makePlan(ctx, scan.sorter, spool, scan.bytes, o)
	if err != nil {
		return nil, err
	}
	if err := dest.Claim(plan.fingerprint); err != nil {
		return nil, err
	}
	reused, err := writeShards(ctx, o, plan, dest)
	if err != nil {
		return nil, err
	}
	if err := shardset.PublishIndex(dest, plan.Index); err != nil {
		return nil, err
	}
	return &Result{Index: plan.Index, Reused: reused, Skipped: scan.skipped, Readers: dest.Readers()}, nil
}

// writeShards writes the shards that dest lacks, and returns how many it already had.
func writeShards(ctx context.Context, o Options, p *plan, dest *shardset.Destination) (reused int, err error) {
	shards := make([]shardset.Shard, len(p.Shards))
	for i, s := range p.Shards {
		shards[i] = shardset.Shard{
			Name: s.Name, Bytes: s.Bytes,
			IsWhole: func(path string) bool {
				info, err := os.Stat(path)
				return err == nil && info.Mode().IsRegular() && info.Size() == s.Bytes
			},
			Write: func(_ context.Context, w io.WriteSeeker) error { return writeTar(w, o.Source, p.lists[i]) },
		}
	}
	status := fmt.Sprintf("writing %d shards", len(shards))
	return dest.WriteMissing(ctx, shards, o.Jobs, func(done float64) { o.Progress(done, status) })
}
