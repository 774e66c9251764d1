package lin

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

const (
	blockSize = 4096
	files     = 2
	blocks    = 3
	dirs      = 2
)

// tokens generates unique values to write.
var tokens atomic.Uint64

// A place holds the directories and files that the clients work on.
type place struct {
	dirs, files []client.FH
	stable      uint32 // stability level of writes
}

// A worker is one client of one node. It does one operation at a time.
type worker struct {
	t    *testing.T
	id   int
	addr string
	rng  *rand.Rand
	rec  *Recorder
	at   *place
	c    *client.Client
	open client.Stateid // under which c reads; anonymous unless holdOpen has set it

	done         *atomic.Int64
	dials, calls patience
}

// connect creates a client unless there is one, and reports whether it succeeded.
func (w *worker) connect() bool {
	if w.c != nil {
		return true
	}
	ctx, end := w.dials.limit()
	defer end()
	c, err := client.Dial(ctx, w.addr, client.Options{Slots: 2, NoRetry: true})
	if err != nil {
		time.Sleep(50 * time.Millisecond)
		return false
	}
	w.c = c
	return true
}

func (w *worker) drop() {
	if w.c != nil {
		_ = w.c.Abort()
		w.c, w.open = nil, client.Stateid{}
	}
}

// status returns the NFS status that ended a compound, which is its outcome.
func status(err error) (proto.Status, bool) {
	if err == nil {
		return proto.OK, true
	}
	if e, ok := errors.AsType[*client.OpError](err); ok {
		return e.Status, true
	}
	return 0, false
}

// do sends a compound and records its outcome. get decodes the results into the output. A status
// that get returns as an error means that the operation had no effect.
func (w *worker) do(input any, changes bool, ops *client.Compound, get func(*client.Results) (any, error)) {
	ctx, end := w.calls.limit()
	defer end()
	_, sessions, _ := w.c.Stats()
	call := w.rec.Now()
	output, err := func() (any, error) {
		r, err := w.c.Do(ctx, ops.Cached(changes))
		if err != nil {
			return nil, err
		}
		defer r.Release()
		return get(r)
	}()
	if _, now, _ := w.c.Stats(); changes && now != sessions {
		// The request was resent in a new session, so it may have executed twice.
		w.rec.Unknown(w.id, call, input)
	}
	s, known := status(err)
	switch {
	case !known:
		if changes {
			w.rec.Unknown(w.id, call, input)
		}
		w.drop()
	case s == proto.OK:
		w.rec.Done(w.id, call, input, output)
		w.done.Add(1)
	case s == proto.ErrDelay || s == proto.ErrGrace:
		time.Sleep(5 * time.Millisecond)
	case !changes && s == proto.ErrStale: // removed between LOOKUP and READLINK
	default:
		w.t.Errorf("%+v: %v", input, err)
	}
}

func (w *worker) block() {
	w.access(Block{File: w.rng.IntN(files), Block: w.rng.IntN(blocks), Write: w.rng.IntN(2) == 0})
}

// access reads or writes a block.
func (w *worker) access(b Block) {
	off := uint64(b.Block) * blockSize
	put := func() *client.Compound { return client.NewCompound().PutFH(w.at.files[b.File]) }
	if b.Write {
		b.Token = Token(tokens.Add(1))
		p := bytes.Repeat(binary.BigEndian.AppendUint64(nil, uint64(b.Token)), blockSize/8)
		w.do(b, true, put().Write(client.Stateid{}, off, p, w.at.stable), func(r *client.Results) (any, error) {
			d, err := r.OK(proto.OpPutfh, proto.OpWrite)
			if err != nil {
				return nil, err
			}
			if n := d.Uint32(); n != blockSize {
				return nil, fmt.Errorf("%d bytes written", n)
			}
			return nil, nil
		})
		return
	}
	w.do(b, false, put().Read(w.open, off, blockSize), func(r *client.Results) (any, error) {
		d, err := r.OK(proto.OpPutfh, proto.OpRead)
		if err != nil {
			return nil, err
		}
		d.Bool()
		return w.token(b, d.Opaque(blockSize)), nil
	})
}

// token returns the value in a block, and fails the test if the block is torn.
func (w *worker) token(b Block, p []byte) Token {
	if len(p) != blockSize || !bytes.Equal(p[8:], p[:blockSize-8]) {
		w.t.Errorf("file %d, block %d: %d bytes of several writes", b.File, b.Block, len(p))
		return 0
	}
	return Token(binary.BigEndian.Uint64(p))
}

func (w *worker) name() {
	n := Name{Dir: w.rng.IntN(dirs), Name: w.rng.IntN(Names), Op: []string{Create, Lookup, Lookup, Remove, Rename}[w.rng.IntN(5)]}
	text := func(i int) string { return "name" + strconv.Itoa(i) }
	ops := client.NewCompound().PutFH(w.at.dirs[n.Dir])
	result := func(status proto.Status, before ...proto.Op) func(*client.Results) (any, error) {
		return func(r *client.Results) (any, error) {
			_, err := r.OK(before...)
			if errors.Is(err, status) {
				return Found{}, nil
			}
			return Found{OK: true}, err
		}
	}
	switch n.Op {
	case Create:
		n.New = Token(tokens.Add(1))
		ops.Create(text(n.Name), proto.TypeLnk, strconv.FormatUint(uint64(n.New), 10), 0, 0, &client.SetAttr{})
		w.do(n, true, ops, result(proto.ErrExist, proto.OpPutfh, proto.OpCreate))
	case Remove:
		w.do(n, true, ops.Remove(text(n.Name)), result(proto.ErrNoent, proto.OpPutfh, proto.OpRemove))
	case Rename:
		n.To = (n.Name + 1 + w.rng.IntN(Names-1)) % Names
		ops.Plain(proto.OpSavefh).Rename(text(n.Name), text(n.To))
		w.do(n, true, ops, result(proto.ErrNoent, proto.OpPutfh, proto.OpSavefh, proto.OpRename))
	case Lookup:
		w.do(n, false, ops.Lookup(text(n.Name)).Plain(proto.OpReadlink), func(r *client.Results) (any, error) {
			_, err := r.OK(proto.OpPutfh, proto.OpLookup)
			if errors.Is(err, proto.ErrNoent) {
				return Found{}, nil
			}
			if err != nil {
				return nil, err
			}
			d, err := r.OK(proto.OpReadlink)
			if err != nil {
				return nil, err
			}
			token, err := strconv.ParseUint(d.String(100), 10, 64)
			return Found{OK: true, Token: Token(token)}, err
		})
	}
}

// work does operations until stop is closed.
func (w *worker) work(op func(), stop <-chan struct{}) {
	defer w.drop()
	for {
		select {
		case <-stop:
			return
		default:
		}
		if w.connect() {
			op()
		}
	}
}

// makePlace creates a directory in a volume, with the files and subdirectories of a place.
func makePlace(t *testing.T, addr, volume, name string, stable uint32) *place {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testtier.Guard)
	defer cancel()
	c, err := client.Dial(ctx, addr, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	p := &place{stable: stable}
	root, err := c.Walk(ctx, volume)
	if err == nil {
		root, err = c.Mkdir(ctx, root, name, 0o777)
	}
	for i := 0; i < dirs && err == nil; i++ {
		var fh client.FH
		fh, err = c.Mkdir(ctx, root, fmt.Sprint("dir", i), 0o777)
		p.dirs = append(p.dirs, slices.Clone(fh))
	}
	for i := 0; i < files && err == nil; i++ {
		var f *client.File
		if f, err = c.CreateFile(ctx, root, fmt.Sprint("file", i), 0o666); err == nil {
			p.files = append(p.files, slices.Clone(f.FH()))
			err = errors.Join(f.Truncate(ctx, blocks*blockSize), f.Close(ctx))
		}
	}
	if err = errors.Join(err, c.Close(ctx)); err != nil {
		t.Fatal(err)
	}
	return p
}
