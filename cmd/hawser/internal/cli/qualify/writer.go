package qualify

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

const (
	// writeSize is too large for the data to stay in the metadata.
	writeSize = 4096
	// writeEvery bounds the file to 200 KiB for each second of the action.
	writeEvery = 20 * time.Millisecond
	// nfsTimeout is the wait after which a request counts as failed.
	nfsTimeout = 2 * time.Minute
)

// errAction marks the error of the action that a writer accompanies.
var errAction = errors.New("the restart failed")

var wholeFile = client.Range{Type: proto.WriteLt, Length: ^uint64(0)}

// A writer is an NFS client that locks a new file, and appends synchronously to it.
type writer struct {
	addr, dir string
	options   client.Options

	name    string // of the file
	file    *client.File
	writes  int // that the server has acknowledged
	longest time.Duration
}

// during writes before, during and after an action. It then checks the file through a second client,
// and removes it.
func (w *writer) during(ctx context.Context, action func(context.Context) error) (err error) {
	starting, cancel := context.WithTimeout(ctx, nfsTimeout)
	defer cancel()
	c, dir, err := w.connect(starting)
	if err != nil {
		return err
	}
	w.name = "hawser-qualify-" + rand.Text()
	w.file, err = c.CreateFile(starting, dir, w.name, 0o600)
	if err != nil {
		return errors.Join(fmt.Errorf("creating a file: %w", err), c.Abort())
	}
	defer func() { err = errors.Join(err, w.remove(ctx, c, dir)) }()
	if err := w.file.Lock(starting, "writer", wholeFile); err != nil {
		return fmt.Errorf("locking a file: %w", err)
	}
	if err := w.appendBlock(ctx); err != nil {
		return err
	}

	// A failed write does not interrupt the action, which would leave a node in maintenance.
	acting, finish := context.WithCancel(ctx)
	written := make(chan error, 1)
	go func() { written <- w.appendUntil(ctx, acting) }()
	actionErr := action(ctx)
	finish()
	writeErr := <-written
	switch {
	case actionErr != nil:
		return errors.Join(fmt.Errorf("%w: %w", errAction, actionErr), writeErr)
	case writeErr != nil:
		return writeErr
	}
	return w.verify(ctx)
}

func (w *writer) connect(ctx context.Context) (*client.Client, client.FH, error) {
	c, err := client.Dial(ctx, w.addr, w.options)
	if err != nil {
		return nil, nil, fmt.Errorf("connecting to %s: %w", w.addr, err)
	}
	dir, err := c.Walk(ctx, w.dir)
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("looking up /%s at %s: %w", w.dir, w.addr, err), c.Abort())
	}
	return c, dir, nil
}

// block returns the contents of the block with a number.
func block(number int) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "%15d\n", number), writeSize/16)
}

func (w *writer) appendBlock(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, nfsTimeout)
	defer cancel()
	began := time.Now()
	if err := w.file.WriteAll(ctx, uint64(w.writes)*writeSize, block(w.writes)); err != nil {
		return fmt.Errorf("write %d failed: %w", w.writes+1, err)
	}
	w.writes++
	w.longest = max(w.longest, time.Since(began))
	return nil
}

// appendUntil appends blocks until acting ends, and then one more.
func (w *writer) appendUntil(ctx, acting context.Context) error {
	for wait.Sleep(acting, writeEvery) {
		if err := w.appendBlock(ctx); err != nil {
			return err
		}
	}
	return w.appendBlock(ctx)
}

// verify checks that a second client reads every block, and cannot lock the file.
func (w *writer) verify(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, nfsTimeout)
	defer cancel()
	c, dir, err := w.connect(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close(ctx)) }()
	file, _, err := c.Open(ctx, dir, w.name, &client.OpenHow{Access: proto.ShareAccessBoth})
	if err != nil {
		return fmt.Errorf("opening the file again: %w", err)
	}
	data, err := file.ReadAll(ctx)
	if err != nil {
		return fmt.Errorf("reading the file: %w", err)
	}
	for i := range w.writes {
		if !bytes.HasPrefix(data[min(i*writeSize, len(data)):], block(i)) {
			return fmt.Errorf("write %d of %d was acknowledged, but the file lacks its data", i+1, w.writes)
		}
	}
	err = file.Lock(ctx, "second", wholeFile)
	switch {
	case err == nil:
		return errors.Join(errors.New("the client has lost its lock"), file.Unlock(ctx, "second", wholeFile))
	case !errors.Is(err, proto.ErrDenied):
		return fmt.Errorf("testing the lock: %w", err)
	}
	return nil
}

// remove deletes the file and closes the client, even if ctx has ended.
func (w *writer) remove(ctx context.Context, c *client.Client, dir client.FH) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), nfsTimeout)
	defer cancel()
	_ = w.file.Unlock(ctx, "writer", wholeFile) // it may never have got the lock, or have lost it
	_, err := c.Remove(ctx, dir, w.name)
	if err != nil {
		err = fmt.Errorf("remove /%s/%s by hand: %w", w.dir, w.name, err)
	}
	return errors.Join(err, c.Close(ctx))
}
