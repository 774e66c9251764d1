package blob

import (
	"context"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
)

// fetched is what a pull has in its hands for its store.
type fetched struct {
	key    cluster.BlobKey
	meta   segment.Meta
	sums   checksum.Sums
	data   []byte
	urgent bool
	paid   int           // bytes that the rate was asked for
	wait   time.Duration // for that
}

// renewTries is how often a pull puts its copy until that is the one that is there.
const renewTries = 4

// renew puts what a pull has fetched. replace says that there was something to be
// replaced before it was fetched; look says what there is now; and after, what
// there is once the copy was put.
//
// To put a blob that is there already changes nothing: a late pull of an earlier
// epoch may have put it since this one has looked, and what was told to be
// deleted may be that copy. So what counts is the epoch of what is there after
// the put, not that the put succeeded.
func (s *Server) renew(ctx context.Context, st Store, f *fetched, replace bool, look, after func() (there, replace bool, err error)) (PullResult, error) {
	copied := false
	for range renewTries {
		var err error
		if replace {
			var did bool
			did, err = s.replace(ctx, st, f, look)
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
		if there && (!again || !on(ruleRenewed)) {
			return PullResult{Copied: copied, Usage: st.Usage()}, nil
		}
		replace = there
	}
	return PullResult{}, fmt.Errorf("blob: %v changed during every attempt to store it: %w", f.key.Blob, cluster.EAGAIN)
}

// replace puts a copy in the place of another one, unless one that is right is
// there meanwhile.
func (s *Server) replace(ctx context.Context, st Store, f *fetched, look func() (there, replace bool, err error)) (bool, error) {
	s.moved.Lock()
	defer s.moved.Unlock()
	// Another pull may have put it anew meanwhile, and be counted on already.
	there, again, err := look()
	if err != nil || there && !again {
		return false, err
	}
	// Only now: what replaces it is in our hands, and another store has it.
	if err := st.Delete(ctx, []cluster.BlobKey{f.key}); err != nil {
		return false, err
	}
	return true, st.Put(ctx, f.key, f.meta, f.sums, f.data)
}
