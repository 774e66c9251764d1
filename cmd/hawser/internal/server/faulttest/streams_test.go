package faulttest

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/tools/lin"
)

const (
	// streamBlock is the size of a stream's WRITEs. Two joined ones travel in the Raft log, and more go to the stores.
	streamBlock = 6 << 10
	// burstBlocks is the largest number of WRITEs that a stream has in flight.
	burstBlocks = 6
	// streamText occurs in each WRITE of a stream's writer, and in no other request.
	streamText = "strm"
	// readToken replaces each block of a stream once its reader has seen the block.
	readToken lin.Token = 1
)

// A stream is a file that one client extends in bursts of adjacent, unstable WRITEs, which its node joins. No COMMIT
// follows them. A client of another address must find each block once its WRITE is answered. That reader overwrites
// the blocks that it finds, also before the answer, so a WRITE that executes again leaves a trace.
type stream struct {
	name   string
	fh     client.FH
	bursts count       // a step is a burst
	wake   wait.Signal // of the reader

	mu     sync.Mutex
	blocks []streamedBlock // whose WRITEs have begun
	read   int             // the blocks before this one have readToken
}

type streamedBlock struct {
	burst    int
	answered bool
}

// streamToken returns what the writer puts into block n.
func streamToken(n int) lin.Token {
	return tokenOf(fmt.Appendf(nil, "%s%04x", streamText, uint16(n)), 8)
}

// startRelaxed creates a relaxed directory in parent, which has the given path, and starts the holder of delegations.
// It also starts a stream through each floating address, in the two directories in turn.
func (w *workload) startRelaxed(nfs *client.Client, parent client.FH, parentPath string) {
	const name = "relaxed"
	dir := w.mkdir(nfs, parent, name)
	class := api.Class{Path: path.Join(parentPath, name), Consistency: "relaxed"}
	w.c.must(errOf(w.c.inPool(w.c.pool)[0].node.Backend().SetClass(w.c.ctx(), class)))
	for i, addr := range w.c.floating {
		in, consistency := dir, "relaxed"
		if (i+w.rotation)%2 == 1 {
			in, consistency = parent, "strict"
		}
		s := &stream{name: fmt.Sprintf("the %s stream of %s", consistency, addr), wake: wait.NewSignal()}
		s.fh = w.create(nfs, in, s.name, 0)
		w.streams = append(w.streams, s)
		w.startStreamWriter(nfs, s, addr, w.version(i))
		w.startStreamReader(s, w.c.floating[(i+1)%len(w.c.floating)], w.version(i+1))
	}
	w.startDelegationHolder(dir)
}

func (w *workload) startStreamWriter(nfs *client.Client, s *stream, addr netip.Addr, v version) {
	a, err := nfs.Getattr(w.c.ctx(), s.fh, proto.AttrFileid)
	w.c.must(err)
	m := w.newSpecialist("writer of a stream", addr, nil)
	m.version, m.pipelines, m.wake = v, true, w.race.join()
	joined := w.duties.expect("had WRITEs joined over %v", v)
	w.run(m, func(ctx context.Context) {
		for burst := 0; m.writeBurst(ctx, s, burst); burst++ {
			if w.c.audit.joinedCommits(a.Fileid) > 0 {
				joined()
			}
			m.rest(ctx, idlePause)
		}
	})
}

// writeBurst appends some blocks to a stream. It reports false if ctx ends first.
func (m *mount) writeBurst(ctx context.Context, s *stream, burst int) bool {
	first, end := s.extend(burst, 3+m.rng.IntN(burstBlocks-2))
	return m.sendStep(ctx, s.name, &s.bursts, burst, func(ctx context.Context) error {
		return inParallel(end-first, func(i int) error {
			n := first + i
			_, err := m.calls.write(ctx, target{fh: s.fh}, uint64(n*streamBlock), filled(streamToken(n), streamBlock), proto.Unstable)
			if err == nil {
				s.noteAnswer(n)
			}
			return err
		})
	})
}

// inParallel makes n calls at once, and returns their errors.
func inParallel(n int, call func(i int) error) error {
	errs := make([]error, n)
	var calls sync.WaitGroup
	for i := range n {
		calls.Go(func() { errs[i] = call(i) })
	}
	calls.Wait()
	return errors.Join(errs...)
}

// extend adds the n blocks of a burst, and returns their range.
func (s *stream) extend(burst, n int) (first, end int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first = len(s.blocks)
	for range n {
		s.blocks = append(s.blocks, streamedBlock{burst: burst})
	}
	return first, len(s.blocks)
}

func (s *stream) noteAnswer(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.blocks[n].answered = true
	s.wake.Notify()
}

func (s *stream) noteRead(end int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.read = end
}

// state returns a copy of the blocks, and how many of them the reader has overwritten.
func (s *stream) state() (blocks []streamedBlock, read int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append(blocks, s.blocks...), s.read
}

func (w *workload) startStreamReader(s *stream, addr netip.Addr, v version) {
	m := w.newSpecialist("reader of a stream", addr, nil)
	m.version = v
	w.run(m, func(ctx context.Context) {
		for m.followStream(ctx, s) {
			await(ctx, s.wake, time.Second)
		}
	})
}

// followStream checks the next blocks of a stream, and overwrites those that it finds in a row.
// It reports false if ctx ends first.
func (m *mount) followStream(ctx context.Context, s *stream) bool {
	blocks, first := s.state()
	tokens, ok := m.readStream(ctx, s, first, min(len(blocks), first+burstBlocks))
	end := first
	for i, got := range tokens {
		n := first + i
		if got != streamToken(n) && blocks[n].answered {
			m.violate("a stale read: block %d of %s has the token %#x, although its WRITE was answered", n, s.name, got)
		}
		if got == streamToken(n) && n == end {
			end++
		}
	}
	if end == first {
		return ok
	}
	ok = m.insist(ctx, "WRITE to "+s.name, func(ctx context.Context) error {
		data := filled(readToken, (end-first)*streamBlock)
		return errOf(m.calls.write(ctx, target{fh: s.fh}, uint64(first*streamBlock), data, proto.Unstable))
	})
	if ok {
		s.noteRead(end)
	}
	return ok
}

// readStream returns the tokens of some blocks. Like a client that opens the file, it first asks for the
// attributes, because only that is certain to see the latest change in a relaxed directory.
func (m *mount) readStream(ctx context.Context, s *stream, first, end int) (tokens []lin.Token, ok bool) {
	ok = m.insist(ctx, "READ of "+s.name, func(ctx context.Context) error {
		if _, err := m.calls.size(ctx, s.fh); err != nil || first == end {
			return err
		}
		data, err := m.calls.read(ctx, target{fh: s.fh}, uint64(first*streamBlock), (end-first)*streamBlock)
		if err != nil {
			return err
		}
		for range end - first {
			size := min(streamBlock, len(data))
			tokens = append(tokens, tokenOf(data[:size], streamBlock))
			data = data[size:]
		}
		return nil
	})
	return tokens, ok
}

// auditStream checks all blocks of a stream whose clients have stopped. It reports false if ctx ends first.
func (m *mount) auditStream(ctx context.Context, s *stream) bool {
	const perRead = (256 << 10) / streamBlock
	blocks, read := s.state()
	for first := 0; first < len(blocks); first += perRead {
		tokens, ok := m.readStream(ctx, s, first, min(len(blocks), first+perRead))
		if !ok {
			return false
		}
		for i, got := range tokens {
			n := first + i
			overwritten, original := n < read, got == streamToken(n)
			switch {
			case original && overwritten && !s.bursts.doubted(blocks[n].burst):
				m.violate("the WRITE of block %d of %s has executed twice, or the next WRITE of that block is lost", n, s.name)
			case original, got == readToken:
			case overwritten, blocks[n].answered:
				m.violate("block %d of %s has bytes that differ from those written, with the token %#x", n, s.name, got)
			}
		}
	}
	return m.insist(ctx, "COMMIT of "+s.name, func(ctx context.Context) error { return errOf(m.calls.commit(ctx, s.fh)) })
}

// verifiedCalls checks that the write verifier is the same in all replies to a workload.
type verifiedCalls struct {
	fileCalls
	m *mount
}

func (c verifiedCalls) write(ctx context.Context, to target, offset uint64, data []byte, stable uint32) (uint64, error) {
	return c.check(c.fileCalls.write(ctx, to, offset, data, stable))
}

func (c verifiedCalls) commit(ctx context.Context, fh client.FH) (uint64, error) {
	return c.check(c.fileCalls.commit(ctx, fh))
}

func (c verifiedCalls) check(verifier uint64, err error) (uint64, error) {
	w := c.m.w
	if err != nil || w.began.UnixNano() < w.c.recovered.Load() { // a recovery may change the verifier
		return verifier, err
	}
	w.verifier.CompareAndSwap(nil, &verifier)
	if first := *w.verifier.Load(); verifier != first {
		c.m.violate("the write verifier has changed from %#x to %#x", first, verifier)
	}
	return verifier, nil
}
