package lin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// A relaxedClient writes files of the relaxed class through one node, and reads them
// through another one once they are closed.
type relaxedClient struct {
	t    *testing.T
	rng  *rand.Rand
	dir  client.FH
	addr [2]string // the writer's node and the reader's node
	name string    // the current file, which is replaced after an error
	seq  uint64
	c    [2]*client.Client

	verifier uint64 // of its first WRITE
	closed   *atomic.Int64
	patience patience
}

// run works until stop is closed. After a timeout it switches to a new file, because a write to
// the old one may still take effect.
func (k *relaxedClient) run(stop <-chan struct{}) {
	defer k.drop()
	for i := 0; ; i++ {
		select {
		case <-stop:
			return
		default:
		}
		if k.name == "" {
			k.name = fmt.Sprintf("%s-%x", k.addr, k.rng.Uint64())
		}
		ctx, end := k.patience.limit()
		if err := k.once(ctx); err != nil {
			if _, known := status(err); known && ctx.Err() == nil {
				k.t.Errorf("relaxed: %v", err)
			}
			k.drop()
			k.name = ""
			time.Sleep(20 * time.Millisecond)
		}
		end()
	}
}

func (k *relaxedClient) drop() {
	for i, c := range k.c {
		if c != nil {
			_ = c.Abort()
			k.c[i] = nil
		}
	}
}

func (k *relaxedClient) once(ctx context.Context) error {
	for i := range k.c {
		if k.c[i] == nil {
			c, err := client.Dial(ctx, k.addr[i], client.Options{Slots: 2})
			if err != nil {
				return err
			}
			k.c[i] = c
		}
	}
	f, err := k.c[0].CreateFile(ctx, k.dir, k.name, 0o666)
	if err != nil {
		return err
	}
	if err := k.write(ctx, f); err != nil {
		return err
	}
	if err := f.Close(ctx); err != nil {
		return err
	}
	g, _, err := k.c[1].Open(ctx, k.dir, k.name, nil)
	if err != nil {
		return fmt.Errorf("opening what was closed elsewhere: %w", err)
	}
	for block := range uint64(blocks) {
		got, err := readToken(ctx, g, block)
		if err != nil {
			return err
		}
		if got != k.seq {
			k.t.Errorf("file %s, block %d: %d is read after %d was written and the file closed", k.name, block, got, k.seq)
		}
	}
	k.closed.Add(1)
	return g.Close(ctx)
}

// write writes all blocks with unstable WRITEs, sends no COMMIT, and reads the blocks back.
func (k *relaxedClient) write(ctx context.Context, f *client.File) error {
	k.seq++
	p := bytes.Repeat(binary.BigEndian.AppendUint64(nil, k.seq), blockSize/8)
	order := k.rng.Perm(blocks)
	for _, block := range order {
		w, err := f.Write(ctx, uint64(block)*blockSize, p, proto.Unstable)
		if err != nil {
			return err
		}
		k.verifier = cmp.Or(k.verifier, w.Verifier)
		if w.Committed != proto.FileSync || w.Verifier != k.verifier {
			k.t.Errorf("file %s: a WRITE has the result %+v, want FILE_SYNC and the verifier %#x", k.name, w, k.verifier)
		}
	}
	for _, block := range order {
		got, err := readToken(ctx, f, uint64(block))
		if err != nil {
			return err
		}
		if got != k.seq {
			k.t.Errorf("file %s, block %d: a client reads %d after it wrote %d", k.name, block, got, k.seq)
		}
	}
	return nil
}

func readToken(ctx context.Context, f *client.File, block uint64) (uint64, error) {
	p := make([]byte, blockSize)
	n, _, err := f.Read(ctx, block*blockSize, p)
	if err != nil {
		return 0, err
	}
	if n != blockSize {
		return 0, nil
	}
	if !bytes.Equal(p[8:], p[:blockSize-8]) {
		return 0, errors.New("a block has bytes of several writes")
	}
	return binary.BigEndian.Uint64(p), nil
}
