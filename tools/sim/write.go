package sim

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/vfs/writer"
)

// Limits of the simulation. Blobs are small, so that there are many.
const (
	maxInline = 48
	maxBlob   = 160
	maxFile   = 1200
	retries   = 6
	hedge     = 200 * time.Millisecond
	attempts  = 4
)

// placed says where a blob was put.
type placed struct {
	id    cluster.BlobID
	set   cluster.ReplicaSetID
	epoch uint32
	data  []byte
}

func (p *placed) newBlob() volume.NewBlob {
	return volume.NewBlob{ID: p.id, Set: p.set, Epoch: p.epoch, Len: uint32(len(p.data)), CRC: checksum.Sum(p.data)}
}

// commitAlone commits one write under its own origin (vfs: committer.commitAlone).
func (fe *frontEnd) commitAlone(w *write) error {
	for range retries {
		if err := fe.commit([]*write{w}); !errors.Is(err, cluster.ERETRY) {
			return err
		}
	}
	return cluster.EAGAIN
}

// commit stores writes with equal terms, and makes them visible in one command. It runs in the
// task of the first write (vfs: committer.commit).
func (fe *frontEnd) commit(writes []*write) error {
	first := writes[0]
	s := first.session
	c, origin := command(writes)
	if fe.w.broken(BreakPieces) && len(writes) > 1 {
		writes = writes[:len(writes)-1]
	}
	var ids []cluster.BlobID
	for _, x := range cutPieces(writes) {
		if x.Len > maxInline {
			p, err := fe.put(first.task, s, x.Bytes)
			if err != nil {
				s.Finish(ids...)
				return cluster.EAGAIN
			}
			ids = append(ids, p.id)
			c.Blobs = append(c.Blobs, p.newBlob())
			x.Blob, x.Bytes = p.id, nil
		}
		c.Extents = append(c.Extents, x)
	}
	if fe.w.broken(BreakAck) {
		first.early()
	}
	if fe.w.broken(BreakFinish) {
		s.Finish(ids...) // before the outcome is known
	}
	if fe.w.broken(BreakWhole) && len(c.Blobs) > 1 {
		d := c
		d.Blobs, d.Extents = c.Blobs[:1], c.Extents[:1]
		c.Blobs, c.Extents = c.Blobs[1:], c.Extents[1:]
		if _, _, err := fe.proposeBy(s, d); err != nil {
			return cluster.EAGAIN
		}
	}
	_, _, err := fe.proposeFrom(s, &origin, c)
	s.Finish(ids...)
	if errors.Is(err, cluster.EFENCED) {
		return cluster.EAGAIN
	}
	return err
}

// command returns the command for some writes without its data, and the origin of its envelope
// (vfs: committer.command). Mtime tells the model the operation of the first write.
func command(writes []*write) (volume.CommitExtents, fsm.Origin) {
	first := writes[0]
	c := volume.CommitExtents{Ino: first.ino, Mtime: cluster.Time(first.op)}
	if len(writes) == 1 {
		return c, first.origin
	}
	for _, w := range writes {
		c.Joined = append(c.Joined, w.origin)
	}
	return c, fsm.Origin{}
}

// cutPieces joins adjacent writes into inline extents of at most maxBlob bytes (vfs: cutPieces).
func cutPieces(writes []*write) (pieces []volume.NewExtent) {
	byOffset := func(a, b *write) int { return cmp.Compare(a.off, b.off) }
	for _, w := range slices.SortedStableFunc(slices.Values(writes), byOffset) {
		for off, rest := w.off, w.data; len(rest) > 0; {
			if len(pieces) == 0 || roomAt(&pieces[len(pieces)-1], off) == 0 {
				pieces = append(pieces, volume.NewExtent{Off: off})
			}
			p := &pieces[len(pieces)-1]
			n := min(len(rest), roomAt(p, off))
			p.Bytes = append(p.Bytes, rest[:n]...)
			p.Len += uint32(n)
			off, rest = off+uint64(n), rest[n:]
		}
	}
	return pieces
}

// roomAt returns how many bytes at offset off can be added to a piece.
func roomAt(p *volume.NewExtent, off uint64) int {
	if off != p.Off+uint64(p.Len) {
		return 0
	}
	return maxBlob - int(p.Len)
}

// shardPutTimeout is how long a put of shards is tried before it falls back to copies.
const shardPutTimeout = time.Second

// put stores data as one blob. A full blob is stored as shards if there are coded sets, and any
// other as copies (vfs: committer.put).
func (fe *frontEnd) put(t *task, s *writer.Session, data []byte) (placed, error) {
	alloc := s.Alloc
	if fe.w.cfg.Code && len(data) == maxBlob {
		p, given, err := fe.putTo(t, alloc, data, fe.w.code)
		s.Finish(given...)
		if err == nil {
			fe.w.count.encoded++
			return p, nil
		}
		if errors.Is(err, cluster.EFENCED) {
			return placed{}, err
		}
		fe.w.count.unencoded++
		if fe.w.broken(BreakGivenUp) && len(given) > 0 {
			alloc = func() (cluster.BlobID, error) { return given[0], nil }
		}
	}
	p, given, err := fe.putTo(t, alloc, data, cluster.Code{})
	s.Finish(given...)
	return p, err
}

// A putTry puts a blob to one set under one id.
type putTry struct {
	placed
	members []cluster.StoreID
	have    []bool
	left    int
	failed  bool
	ended   bool // its result has been handled
}

// putTo stores data, or its shards, on all members of a set. After a delay or an error it also
// tries another set under a new id. The first complete attempt wins, and given lists the ids of
// the others (datastore/placement: put.run).
func (fe *frontEnd) putTo(t *task, alloc func() (cluster.BlobID, error), data []byte, code cluster.Code) (p placed, given []cluster.BlobID, err error) {
	var tries []*putTry
	var tried []cluster.ReplicaSetID
	var avoid []cluster.StoreID
	var shards [][]byte
	if !code.IsZero() {
		shards = fe.w.shards(code, data)
		whole := false
		defer func() {
			if !whole && !fe.n.proc.alive && len(tries) > 0 {
				fe.w.count.torn++ // the front-end died during the put
			}
		}()
		defer func() { whole = err == nil && p.id != 0 }()
	}
	abandon := func(won *putTry) (given []cluster.BlobID) {
		for _, a := range tries {
			if a != won {
				fe.w.count.abandoned++
				given = append(given, a.id)
			}
		}
		return given
	}
	end := fe.w.now + shardPutTimeout
	begin := func() error {
		if len(tries) == attempts {
			return cluster.EAGAIN
		}
		set, ok := fe.choose(code, tried, avoid)
		if !ok {
			return cluster.ENOSPC
		}
		id, err := alloc()
		if err != nil {
			return err
		}
		if fe.w.broken(BreakNewID) && fe.lastID.Writer() == id.Writer() && fe.w.oneIn(10) {
			id = fe.lastID
		}
		fe.lastID = id
		tried = append(tried, set.ID)
		a := &putTry{placed: placed{id, set.ID, set.Epoch, data}, members: set.Members, have: make([]bool, len(set.Members)), left: len(set.Members)}
		tries = append(tries, a)
		if shards != nil {
			fe.w.rules.put(a.id, data)
		}
		for i, m := range set.Members {
			st, put := fe.w.store(m), func(st *store, reply func(error)) { st.putForClient(&a.placed, reply) }
			if shards != nil {
				k, meta := keyAt(code, a.id, i), segment.Meta{Set: a.set, Epoch: a.epoch}
				put = func(st *store, reply func(error)) { st.putShard(k, meta, shards[i], reply) }
			}
			request(fe.w, fe.n, st.n, func(reply func(error)) { put(st, reply) }, func(err error) {
				switch {
				case err != nil:
					a.failed = true
				case !a.have[i]:
					a.have[i] = true
					a.left--
					if fe.w.broken(BreakCopies) && !fe.w.cfg.Code {
						a.left = 0
					}
					if fe.w.broken(BreakCopies) && shards != nil && a.left <= int(code.M) {
						a.left = 0 // k shards make up the blob
					}
				}
				t.wake()
			})
		}
		return nil
	}
	if err := begin(); err != nil {
		return placed{}, nil, err
	}
	for running := 1; ; {
		var ended *putTry
		if shards != nil && fe.w.now >= end {
			return placed{}, abandon(nil), cluster.EAGAIN
		}
		t.wait(hedge, func() bool {
			for _, a := range tries {
				if !a.ended && (a.left == 0 || a.failed) {
					ended = a
					return true
				}
			}
			return false
		})
		switch {
		case ended == nil && running > 1 && len(tries) < attempts:
			// Run at most two attempts at a time, so abandon the oldest.
			for _, a := range tries {
				if !a.ended {
					a.failed = true
					break
				}
			}
			continue
		case ended == nil:
			for _, a := range tries {
				for i, m := range a.members {
					if !a.have[i] {
						avoid = append(avoid, m)
					}
				}
			}
			fe.w.count.hedged++
			if running > 0 && len(tries) == attempts {
				for _, a := range tries {
					a.failed = true
				}
				continue
			}
		case !ended.failed:
			return ended.placed, abandon(ended), nil
		default:
			ended.ended = true
			running--
		}
		if err := begin(); err == nil {
			running++
		} else if running == 0 {
			return placed{}, abandon(nil), err
		} else if ended == nil {
			// There is no other set, so the attempts in flight may time out.
			for _, a := range tries {
				a.failed = a.failed || !fe.w.store(a.members[0]).n.up || fe.w.oneIn(4)
			}
		}
	}
}

// putForClient is put below the clients' watermark.
func (s *store) putForClient(p *placed, reply func(error)) {
	if !s.fits(0, clientMark) {
		reply(cluster.ENOSPC)
		return
	}
	s.put(p.id, p.set, p.epoch, p.data, reply)
}

// choose picks a set whose members are thought to be up.
func (fe *frontEnd) choose(code cluster.Code, tried []cluster.ReplicaSetID, avoid []cluster.StoreID) (volume.ReplicaSet, bool) {
	var good, bad []volume.ReplicaSet
	for _, set := range fe.n.replica.view.OpenSets() {
		if set.Code != code || set.State != volume.Writable && !fe.w.broken(BreakChoose) || set.State == volume.Retired || slices.Contains(tried, set.ID) {
			continue
		}
		up, avoided := true, false
		for _, m := range set.Members {
			s := fe.w.store(m)
			up = up && !s.lost && linked(fe.n, s.n)
			avoided = avoided || slices.Contains(avoid, m)
		}
		switch {
		case !up && !fe.w.oneIn(10): // the node's view of health is sometimes wrong
		case avoided, fe.w.cfg.Full && len(set.Members) < maxCopies:
			bad = append(bad, set)
		default:
			good = append(good, set)
		}
	}
	if len(good) == 0 {
		good = bad
	}
	if len(good) == 0 {
		return volume.ReplicaSet{}, false
	}
	return good[fe.w.rng.IntN(len(good))], true
}
