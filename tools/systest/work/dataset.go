package main

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"
)

// datasetBlock is the size of a dataset's reads and writes.
const datasetBlock = 1 << 20

// A dataset is a directory of subdirectories, whose files all have one size. Each block is a part
// of the same random bytes, so that verifying it takes little of the CPU time that the servers need.
type dataset struct {
	root              string
	dirs, files, size int // files counts those of one subdirectory
	random            []byte
}

// newDataset takes the arguments DIR SUBDIRS FILES BYTES.
func newDataset(args []string) dataset {
	random := make([]byte, 2*datasetBlock)
	_, _ = io.ReadFull(newContent(1), random)
	return dataset{root: args[0], dirs: number(args[1]), files: number(args[2]), size: number(args[3]), random: random}
}

// block returns the content of a file's block at an offset.
func (d dataset) block(path string, offset int) []byte {
	start := crc32.ChecksumIEEE(fmt.Append(nil, path, " ", offset)) % datasetBlock
	return d.random[start:][:min(datasetBlock, d.size-offset)]
}

// write creates the dataset with one writer for each subdirectory, and prints the seconds taken.
func (d dataset) write() error {
	began := time.Now()
	if err := os.Mkdir(d.root, 0o755); err != nil {
		return err
	}
	err := parallel(d.dirs, func(writer int) error {
		dir := filepath.Join(d.root, fmt.Sprintf("%03d", writer))
		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
		for i := range d.files {
			if err := d.writeFile(filepath.Join(dir, fmt.Sprintf("%05d", i))); err != nil {
				return err
			}
		}
		return nil
	})
	fmt.Println(time.Since(began).Seconds())
	return err
}

func (d dataset) writeFile(path string) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	for offset := 0; offset < d.size && err == nil; offset += datasetBlock {
		_, err = f.Write(d.block(path, offset))
	}
	return errors.Join(err, f.Sync(), f.Close())
}

// read lists and verifies the dataset, and prints the seconds taken. The files are shuffled by
// seed, or sorted by name if seed is 0.
func (d dataset) read(readers, seed int) error {
	began := time.Now()
	paths, err := filepath.Glob(filepath.Join(d.root, "*", "*"))
	if err != nil {
		return err
	}
	if len(paths) != d.dirs*d.files {
		return fmt.Errorf("%s has %d files, want %d", d.root, len(paths), d.dirs*d.files)
	}
	if seed != 0 {
		rng := rand.New(rand.NewPCG(uint64(seed), 0))
		rng.Shuffle(len(paths), func(i, j int) { paths[i], paths[j] = paths[j], paths[i] })
	}
	var taken atomic.Int64
	err = parallel(readers, func(int) error {
		buf := make([]byte, min(datasetBlock, d.size))
		for {
			i := int(taken.Add(1)) - 1
			if i >= len(paths) {
				return nil
			}
			if err := d.verifyFile(paths[i], buf); err != nil {
				return fmt.Errorf("%s: %w", paths[i], err)
			}
		}
	})
	fmt.Println(time.Since(began).Seconds())
	return err
}

func (d dataset) verifyFile(path string, buf []byte) error {
	// os.Open would add system calls for Go's poller, and each is slow in user-mode Linux.
	fd, err := syscall.Open(path, syscall.O_RDONLY, 0)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), path)
	defer f.Close()
	for offset := 0; offset < d.size; offset += datasetBlock {
		want := d.block(path, offset)
		got := buf[:len(want)]
		if _, err := io.ReadFull(f, got); err != nil {
			return err
		}
		if !bytes.Equal(got, want) {
			return fmt.Errorf("the block at %d differs", offset)
		}
	}
	return nil
}
