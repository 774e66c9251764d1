package disklog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"runtime/debug"
)

// A bbolt file starts with two meta pages, which commits overwrite in turn. These
// are offsets within such a page.
const (
	boltMetaStart    = 16
	boltMetaPageSize = 24
	boltMetaChecksum = 72
	boltMetaEnd      = 80
)

// A boltFile handles the failures of a bbolt file that bbolt leaves to its caller.
// Calls of view and update must not overlap.
type boltFile struct {
	path     string
	pageSize int64
	unsynced bool // a failed commit may be visible without being durable
}

// checkHeaders records a Loss in logDir if a meta page is corrupt, because bbolt
// would silently use the other one and may thereby undo the last commit. The data
// of a meta page lies within one sector, so a crash does not tear it.
func (b *boltFile) checkHeaders(logDir string) error {
	b.pageSize = int64(os.Getpagesize())
	f, err := os.Open(b.path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	for page := range int64(2) {
		var meta [boltMetaEnd]byte
		if _, err := f.ReadAt(meta[:], page*b.pageSize); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		sum := fnv.New64a()
		_, _ = sum.Write(meta[boltMetaStart:boltMetaChecksum])
		if sum.Sum64() != binary.NativeEndian.Uint64(meta[boltMetaChecksum:]) {
			return RecordLoss(logDir, Loss{Reason: "a header of " + b.path + " is corrupt"})
		}
		b.pageSize = int64(binary.NativeEndian.Uint32(meta[boltMetaPageSize:]))
	}
	return nil
}

// syncHeaders makes the visible commit durable. It rewrites the meta pages,
// because the kernel marks pages clean when their sync fails.
func (b *boltFile) syncHeaders() error {
	f, err := os.OpenFile(b.path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	pages := make([]byte, 2*b.pageSize)
	if _, err := f.ReadAt(pages, 0); err != nil {
		return err
	}
	if _, err := f.WriteAt(pages, 0); err != nil {
		return err
	}
	return f.Sync()
}

// guard runs fn and turns bbolt's panic on a corrupt page into ErrCorrupt.
func (b *boltFile) guard(fn func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%w: %s: %v", ErrCorrupt, b.path, r)
		}
	}()
	return fn()
}

// view runs fn once all that it can see is durable.
func (b *boltFile) view(fn func() error) error {
	if b.unsynced {
		if err := b.syncHeaders(); err != nil {
			return err
		}
		b.unsynced = false
	}
	return b.guard(fn)
}

// update runs fn, which commits. The previous commit must be durable first,
// because this one reuses the pages that it freed.
func (b *boltFile) update(fn func() error) error {
	err := b.view(fn)
	b.unsynced = err != nil
	return err
}
