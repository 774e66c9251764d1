package group

import (
	"context"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
)

// StoredTerm returns the current term of the stopped member in dir, or 0 if it has no log.
func StoredTerm(dir string) (term uint64, err error) {
	if entries, err := os.ReadDir(logDir(dir)); len(entries) == 0 {
		if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
		return 0, err
	}
	s, err := openStopped(dir, StoppedLogStore(dir))
	if err != nil {
		return 0, err
	}
	defer func() { err = closing(s, err) }()
	term, err = s.GetUint64([]byte(termKey))
	return max(term, s.lastTerm()), err
}

// ReportedTerm returns the highest term of group id among the nodes at addrs that reply
// before ctx ends, or 0 if none does.
func ReportedTerm(ctx context.Context, e *peer.Endpoint, id cluster.GroupID, addrs []string) uint64 {
	terms := make([]uint64, len(addrs)+1)
	var wg sync.WaitGroup
	for i, addr := range addrs {
		wg.Go(func() {
			r, err := e.Call(ctx, addr, peer.ServiceTerm, id, nil)
			if err != nil {
				return
			}
			defer r.Release()
			if len(r.Head) == 8 {
				terms[i] = binary.BigEndian.Uint64(r.Head)
			}
		})
	}
	wg.Wait()
	return slices.Max(terms)
}

// unknownCandidate stands for whichever node a member may have voted for.
const unknownCandidate = "(unknown)"

// RaiseTerm makes the stopped member in dir reject the leaders of terms before term, and
// refuse its vote in that term. It does nothing if the member has already reached the term.
func RaiseTerm(dir string, kind LogStore, term uint64) (err error) {
	s, err := openStopped(dir, kind)
	if err != nil {
		return err
	}
	defer func() { err = closing(s, err) }()
	if current, err := s.GetUint64([]byte(termKey)); err != nil || current >= term {
		return err
	}
	// The term comes last, because it marks the change as complete.
	if err := s.storeVote(term, []byte(unknownCandidate)); err != nil {
		return err
	}
	return s.SetUint64([]byte(termKey), term)
}
