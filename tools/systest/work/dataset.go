package main

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync/atomic"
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
	routes            []route // the threads use them in turn
}

// newDataset takes the arguments DIR SUBDIRS FILES BYTES.
func newDataset(args []string) dataset {
	random := make([]byte, 2*datasetBlock)
	_, _ = io.ReadFull(newContent(1), random)
	return dataset{
		root: args[0], dirs: number(args[1]), files: number(args[2]), size: number(args[3]),
		random: random, routes: []route{mountRoute{}},
	}
}

// withRepetitiveDataset calls use with a dataset whose blocks repeat one page, so that it takes little
// of a slow disk's memory. It takes the arguments SERVERS DIR SUBDIRS FILES BYTES.
func withRepetitiveDataset(args []string, use func(dataset) error) (err error) {
	d := newDataset(args[1:])
	d.random = bytes.Repeat(d.random[:diskPage], len(d.random)/diskPage)
	if args[0] == "mount" {
		return use(d)
	}
	d.routes = nil
	for addr := range strings.SplitSeq(args[0], ",") {
		r, dialErr := dialRoute(addr)
		if dialErr != nil {
			return dialErr
		}
		defer func() { err = errors.Join(err, r.close()) }()
		d.routes = append(d.routes, r)
	}
	return use(d)
}

func (d dataset) routeOf(thread int) route { return d.routes[thread%len(d.routes)] }

// block returns the content of a file's block at an offset.
func (d dataset) block(path string, offset int) []byte {
	start := crc32.ChecksumIEEE(fmt.Append(nil, path, " ", offset)) % datasetBlock
	return d.random[start:][:min(datasetBlock, d.size-offset)]
}

// write creates the dataset with one writer for each subdirectory, and prints the seconds that the files took.
func (d dataset) write() error {
	if err := d.routeOf(0).mkdir(d.root); err != nil {
		return err
	}
	dirOf := func(writer int) string { return filepath.Join(d.root, fmt.Sprintf("%03d", writer)) }
	err := parallel(d.dirs, func(writer int) error { return d.routeOf(writer).mkdir(dirOf(writer)) })
	if err != nil {
		return err
	}
	began := time.Now()
	err = parallel(d.dirs, func(writer int) error {
		for i := range d.files {
			if err := d.writeFile(d.routeOf(writer), filepath.Join(dirOf(writer), fmt.Sprintf("%05d", i))); err != nil {
				return err
			}
		}
		return nil
	})
	fmt.Println(time.Since(began).Seconds())
	return err
}

func (d dataset) writeFile(r route, path string) error {
	f, err := r.create(path)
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
	paths, err := d.routeOf(0).list(d.root)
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
	err = parallel(readers, func(reader int) error {
		buf := make([]byte, min(datasetBlock, d.size))
		for {
			i := int(taken.Add(1)) - 1
			if i >= len(paths) {
				return nil
			}
			if err := d.verifyFile(d.routeOf(reader), paths[i], buf); err != nil {
				return fmt.Errorf("%s: %w", paths[i], err)
			}
		}
	})
	fmt.Println(time.Since(began).Seconds())
	return err
}

func (d dataset) verifyFile(r route, path string, buf []byte) error {
	f, err := r.open(path)
	if err != nil {
		return err
	}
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
