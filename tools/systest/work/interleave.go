package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// interleaveBlock is not a power of two, so that blocks cross stripe boundaries.
const interleaveBlock = 768 << 10

// interleave rewrites, syncs and rereads the even (part 0) or odd (1) blocks of a file.
// When both parts have finished, the file is what large writes with seed 0.
func interleave(file string, size, part int) error {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	var p pulse
	for more := newPacing(0, 1).loop(); more(); p.Rounds++ {
		if err := interleaveRound(f, size, part, p.Rounds+1, &p); err != nil {
			return err
		}
	}
	return errors.Join(interleaveRound(f, size, part, 0, &p), f.Close(), json.NewEncoder(os.Stdout).Encode(&p))
}

func interleaveRound(f *os.File, size, part, seed int, p *pulse) error {
	data, got := make([]byte, size), make([]byte, interleaveBlock)
	_, _ = io.ReadFull(newContent(seed), data)
	for off := part * interleaveBlock; off < size; off += 2 * interleaveBlock {
		want := data[off:min(off+interleaveBlock, size)]
		err := p.time("write", func() error {
			_, err := f.WriteAt(want, int64(off))
			return errors.Join(err, f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
		})
		if err == nil {
			err = p.time("read", func() error { _, err := f.ReadAt(got[:len(want)], int64(off)); return err })
		}
		if err != nil {
			return err
		}
		if !bytes.HasPrefix(got, want) {
			return fmt.Errorf("the block at %d differs in round %d", off, p.Rounds)
		}
	}
	return nil
}
