package failover

import (
	"context"
	"encoding/binary"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/state"
)

// A front-end confirms a CLOSE before its commit only once a witness has stored it (see state.LateClose). The witness is
// another front-end of the pool if one is fit, and otherwise the front-end itself. It appends the close to a file without
// a sync. So the close outlasts the end of every process, and the loss of any one machine of several.

// These messages carry a state.LateClose in big-endian binary, and the first can carry several. Never change the values.
const (
	msgWitnessClose = "witness close"
	msgFinishClose  = "finish close"
)

const (
	witnessTimeout = 100 * time.Millisecond // the close's own commit is due by then
	witnessTerm    = time.Second            // how long a choice of a witness lasts
	reviewAfter    = 2 * time.Second        // how long a witness gives a close to be committed
	reviewTimeout  = 5 * time.Second
)

type chosenWitness struct {
	node  cluster.NodeID
	until time.Time
}

// A closeBatcher lets the closes that arrive while a message is in flight share the next message.
type closeBatcher struct {
	mu        sync.Mutex
	gathering *closeBatch // may be nil
	last      *closeBatch
}

type closeBatch struct {
	closes []byte
	done   chan struct{} // closed when stored is final
	stored bool
}

// store passes l to send, and returns the result of that call. The first close of a batch makes the call.
func (cb *closeBatcher) store(l state.LateClose, send func(closes []byte) bool) bool {
	cb.mu.Lock()
	b, ahead := cb.gathering, cb.last
	first := b == nil
	if first {
		b = &closeBatch{done: make(chan struct{})}
		cb.gathering, cb.last = b, b
	}
	b.closes, _ = binary.Append(b.closes, binary.BigEndian, &l) // its size is fixed
	cb.mu.Unlock()
	if !first {
		<-b.done
		return b.stored
	}
	defer close(b.done)
	if ahead != nil {
		<-ahead.done
	}
	cb.mu.Lock()
	cb.gathering = nil
	cb.mu.Unlock()
	b.stored = send(b.closes)
	return b.stored
}

// tellWitness implements nfs4.Config.Witness.
func (f *FrontEnd) tellWitness(_ context.Context, l state.LateClose) bool {
	return mutation.CloseWitnessed.Broken() || f.lateCloses.store(l, f.sendToWitness)
}

// sendToWitness reports whether a witness has stored some encoded closes.
func (f *FrontEnd) sendToWitness(closes []byte) bool {
	w := f.witness.Load()
	if w == nil || time.Now().After(w.until) {
		w = &chosenWitness{node: f.cfg.Self, until: time.Now().Add(witnessTerm)}
		if others := f.cfg.Member.FitFrontEnds(); len(others) > 0 {
			w.node = others[rand.IntN(len(others))].ID
		}
		f.witness.Store(w)
	}
	ctx, cancel := context.WithTimeout(f.ctx, witnessTimeout)
	defer cancel()
	err := f.cfg.Member.Tell(ctx, w.node, member.Message{Kind: msgWitnessClose, Body: closes})
	if err != nil {
		f.witness.CompareAndSwap(w, nil)
	}
	return err == nil
}

// storeCloses appends encoded closes to the witness's file.
func (f *FrontEnd) storeCloses(closes []byte) error {
	file, err := os.OpenFile(f.cfg.ClosesFile, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(closes)
	f.witnessed.Notify()
	return errors.Join(err, file.Close())
}

// runWitness keeps each stored close until its open has no record. It runs no timer while there is none.
func (f *FrontEnd) runWitness() {
	older := f.cfg.ClosesFile + ".old"
	for {
		_, err := os.Stat(older)
		if err != nil {
			err = os.Rename(f.cfg.ClosesFile, older)
		}
		if errors.Is(err, fs.ErrNotExist) {
			select {
			case <-f.witnessed:
				continue
			case <-f.ctx.Done():
				return
			}
		}
		if !wait.Sleep(f.ctx, reviewAfter) {
			return
		}
		if err := f.reviewCloses(older); err != nil {
			f.cfg.Logger.Debug("failed to review the witnessed closes; will retry", "err", err)
		}
	}
}

// reviewCloses asks for the deletion of the records that the closes in a file have left. It stores those closes
// again, and removes the file. A damaged close matches no record.
func (f *FrontEnd) reviewCloses(path string) error {
	stored, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(f.ctx, reviewTimeout)
	defer cancel()
	// A volume or a node that does not answer must not hold up the others.
	type source struct {
		volume   cluster.VolumeID
		identity cluster.IdentityID
	}
	bySource := map[source][]state.LateClose{}
	for record := range slices.Chunk(stored, binary.Size(state.LateClose{})) {
		var l state.LateClose
		if _, err := binary.Decode(record, binary.BigEndian, &l); err == nil {
			from := source{l.Volume, cluster.ClientIdentity(l.Client)}
			bySource[from] = append(bySource[from], l)
		}
	}
	var reviews errgroup.Group
	for from, closes := range bySource {
		reviews.Go(func() error { return f.reviewVolume(ctx, from.volume, closes) })
	}
	if err := reviews.Wait(); err != nil {
		return err
	}
	return os.Remove(path)
}

// reviewVolume is reviewCloses for some closes of one volume.
func (f *FrontEnd) reviewVolume(ctx context.Context, id cluster.VolumeID, closes []state.LateClose) error {
	v, err := f.cfg.Member.Volume(id)
	if err != nil {
		return f.ctx.Err() // unless the node is stopping, the volume has left it
	}
	current := v.Sync(ctx) == nil
	var pending []byte
	for _, l := range closes {
		recorded := false
		v.View().StatesOf(l.Ino, l.Client, func(s *volume.State) { recorded = recorded || l.Ends(s.Other, s.Seq, s.Request) })
		if current && !recorded {
			continue
		}
		body, _ := binary.Append(nil, binary.BigEndian, &l) // its size is fixed
		pending = append(pending, body...)
		if current {
			_ = tellServerOf(ctx, f.cfg.Member, l.Client, msgFinishClose, body) // the next review sees the outcome
		}
	}
	if len(pending) == 0 {
		return nil
	}
	return f.storeCloses(pending)
}

// finishClose handles msgFinishClose.
func (f *FrontEnd) finishClose(ctx context.Context, m *member.Message) error {
	var l state.LateClose
	if _, err := binary.Decode(m.Body, binary.BigEndian, &l); err != nil {
		return cluster.EINVAL.Errorf("malformed %q message", m.Kind)
	}
	s := f.serving(m.Identity)
	if s == nil {
		return cluster.EAGAIN.Errorf("identity %d is not served here", m.Identity)
	}
	return s.program.FinishLateClose(ctx, l)
}
