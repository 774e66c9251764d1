// Package webdataset packs a directory tree into WebDataset tar shards.
//
// Pack scans the tree, sorts the file list on disk, divides it into shards and then
// writes these in parallel. The shards depend only on the options and on the names
// and contents of the files.
package webdataset

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"
)

// Options describes what to pack.
type Options struct {
	Source, Dest string
	ShardSize    int64 // target size in bytes
	Shuffle      bool  // order samples by a hash of Seed and key, instead of by key
	Seed         uint64
	Jobs         int // shards written at a time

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
	Reused  int       `json:"reused_shards"` // finished by an earlier run
	Skipped []Skipped `json:"skipped,omitempty"`
}

// Pack writes the shards of o.Source to o.Dest, which must be new, empty, or the
// destination of an earlier run with the same source and options.
func Pack(ctx context.Context, o Options) (*Result, error) {
	switch {
	case o.ShardSize < 4<<10:
		return nil, errors.New("--shard-size must be at least 4KiB")
	case o.Jobs < 1 || o.Jobs > 256:
		return nil, errors.New("--jobs must be from 1 to 256")
	}
	if info, err := os.Stat(o.Source); err != nil {
		return nil, err
	} else if !info.IsDir() {
		return nil, fmt.Errorf("%s is not a directory", o.Source)
	}
	dest, err := openDestination(o.Dest)
	if err != nil {
		return nil, err
	}
	defer dest.close()
	spool, err := newSpool()
	if err != nil {
		return nil, err
	}
	defer spool.close()
	if o.Progress == nil {
		o.Progress = func(float64, string) {}
	}

	scan := scanner{Options: o, dest: dest.info, sorter: sorter{spool: spool, limit: sortMemory}}
	if err := scan.directory(ctx, ""); err != nil {
		return nil, err
	}
	if scan.files == 0 {
		return nil, fmt.Errorf("%s has no files to pack; their names must have the form KEY.EXTENSION", o.Source)
	}
	o.Progress(0, fmt.Sprintf("sorting %d files", scan.files))
	plan, err := makePlan(ctx, &scan.sorter, scan.bytes, o.ShardSize)
	if err != nil {
		return nil, err
	}
	if err := dest.claim(plan.fingerprint); err != nil {
		return nil, err
	}
	reused, err := writeShards(ctx, o, plan, dest)
	if err != nil {
		return nil, err
	}
	if err := dest.publish("index.json", func(w io.Writer) error { return json.NewEncoder(w).Encode(plan.Index) }); err != nil {
		return nil, err
	}
	return &Result{Index: plan.Index, Reused: reused, Skipped: scan.skipped}, nil
}

// writeShards writes the shards that dest lacks, and returns how many it already had.
func writeShards(ctx context.Context, o Options, p *plan, dest *destination) (reused int, err error) {
	var done atomic.Int64
	throttle := rate.Sometimes{Interval: 100 * time.Millisecond}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(o.Jobs)
	for i, shard := range p.Shards {
		if err := ctx.Err(); err != nil {
			g.Go(func() error { return err }) // Wait prefers an earlier error
			break
		}
		if dest.has(shard) {
			reused++
			done.Add(shard.Bytes)
			continue
		}
		wrote := func(n int) error {
			done.Add(int64(n))
			throttle.Do(func() {
				o.Progress(float64(done.Load())/float64(p.Bytes), fmt.Sprintf("writing %d shards", len(p.Shards)))
			})
			return ctx.Err()
		}
		g.Go(func() error {
			return dest.publish(shard.Name, func(w io.Writer) error {
				return writeTar(observedWriter{w, wrote}, o.Source, p.lists[i])
			})
		})
	}
	return reused, g.Wait()
}

// An observedWriter calls wrote after each write, and fails if that does.
type observedWriter struct {
	w     io.Writer
	wrote func(n int) error
}

func (o observedWriter) Write(p []byte) (int, error) {
	n, err := o.w.Write(p)
	if err != nil {
		return n, err
	}
	return n, o.wrote(n)
}
