package backup

import (
	"context"
	"iter"

	"golang.org/x/sync/errgroup"
)

const parallelism = 8

// inParallel calls fn for 0 to n-1, and returns the first error.
func inParallel(ctx context.Context, n int, fn func(ctx context.Context, i int) error) error {
	g, groupCtx := errgroup.WithContext(ctx)
	g.SetLimit(parallelism)
	for i := 0; i < n && groupCtx.Err() == nil; i++ {
		g.Go(func() error { return fn(groupCtx, i) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}

// inBatches passes a stream to fn in batches that have reached a weight. None is empty.
func inBatches[T interface{ weight() int }](stream iter.Seq2[T, error], limit int, fn func([]T) error) error {
	var batch []T
	weight := 0
	for item, err := range stream {
		if err != nil {
			return err
		}
		if batch, weight = append(batch, item), weight+item.weight(); weight < limit {
			continue
		}
		if err := fn(batch); err != nil {
			return err
		}
		batch, weight = nil, 0
	}
	if len(batch) == 0 {
		return nil
	}
	return fn(batch)
}

// filter passes on the records for which keep, which may change them, returns true.
func filter(in records, keep func(*record) bool) records {
	return func(yield func(*record, error) bool) {
		for r, err := range in {
			if (err != nil || keep(r)) && !yield(r, err) {
				return
			}
		}
	}
}
