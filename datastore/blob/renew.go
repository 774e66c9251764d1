package blob

import (
	"context"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/mutation"
)

// fetched is the data that a pull has read and is about to store.
type fetched struct {
	key    cluster.BlobKey
	meta   segment.Meta
	sums   checksum.Sums
	data   []byte
	urgent bool
	paid   int           // bytes charged to the rate limit
	wait   time.Duration // time spent waiting for the rate limit
}

// renewTries is how many times a pull tries to store its copy.
const renewTries = 4

// renew stores what a pull has fetched. replace is true if a copy needed replacing before the
// fetch. look checks the store before a replacement, and after checks it once the copy is
// written.
//
// A put of an existing blob changes nothing. A delayed pull from an earlier epoch may have
// stored the blob since the first check, and that copy may be scheduled for deletion. Success
// therefore depends on the epoch of the stored copy, not on the put's result.
func (d *disk) renew(ctx context.Context, st Store, f *fetched, replace bool, look, after func() (there, replace bool, err error)) (PullResult, error) {
	copied := false
	for range renewTries {
		var err error
		if replace {
			var did bool
			did, err = d.replace(ctx, st, f, look)
			copied = copied || did
		} else if err = st.Put(ctx, f.key, f.meta, f.sums, f.data); err == nil {
			copied = true
		}
		if err != nil {
			return PullResult{}, err
		}
		there, again, err := after()
		if err != nil {
			return PullResult{}, err
		}
		if there && (!again || mutation.PullRenews.Broken()) {
			return PullResult{Copied: copied, Usage: st.Usage()}, nil
		}
		replace = there
	}
	return PullResult{}, fmt.Errorf("blob: %v changed during every attempt to store it: %w", f.key.Blob, cluster.EAGAIN)
}

// replace replaces the store's copy, unless a good one has appeared in the meantime.
func (d *disk) replace(ctx context.Context, st Store, f *fetched, look func() (there, replace bool, err error)) (bool, error) {
	d.moved <- struct{}{}
	defer func() { <-d.moved }()
	// Another pull may have rewritten the copy, and repair may already rely on it.
	there, again, err := look()
	if err != nil || there && !again {
		return false, err
	}
	// Deleting is safe now, because the replacement is in memory and on another store.
	if err := st.Delete(ctx, []cluster.BlobKey{f.key}); err != nil {
		return false, err
	}
	return true, st.Put(ctx, f.key, f.meta, f.sums, f.data)
}
