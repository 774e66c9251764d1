package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

const (
	// halfSize takes two WRITEs, because Linux asks for a stable write if it flushes only one.
	halfSize = 1<<20 + 64<<10
	// halvesEnd is the file on the client that ends its rank.
	halvesEnd = "/tmp/halves.end"
	// halvesFull is the file on the client that lists the times of ENOSPC errors, in nanoseconds of Unix time.
	halvesFull = "/tmp/halves.full"
	// rankEnded is the progress of a rank that has ended.
	rankEnded = 1 << 30
)

// A rank is one of two clients that each write a half of the same new files. It only closes those files, and
// never syncs them. The size of its file in dir tells the other rank how many of them it has closed.
type rank struct {
	dir string
	n   int // 0 or 1
}

// halves runs a rank until either rank ends, with the files in the subdirectories of dir in turn. When both
// ranks have closed a file, each must find the other's half on the server. It prints the number of those files.
func halves(dir string, subdirs []string, n int, pause time.Duration) (err error) {
	r := rank{dir, n}
	defer func() { err = errors.Join(err, r.announce(rankEnded)) }()
	file := func(round int) string { return filepath.Join(dir, subdirs[round%len(subdirs)], fmt.Sprint(round)) }
	for round := 1; ; round++ {
		both, err := r.exchange(file(round), round)
		if err != nil || !both {
			fmt.Println(round - 1)
			return err
		}
		if n == 0 && round > 1 {
			if err := discard(file(round-1), pause); err != nil {
				return err
			}
		}
		time.Sleep(pause)
	}
}

// discard removes a file. After a crash, a removed file keeps its space for some minutes, so a rank
// with short pauses empties the file first.
func discard(file string, pause time.Duration) error {
	if pause <= time.Second {
		if err := os.Truncate(file, 0); err != nil {
			return err
		}
	}
	return os.Remove(file)
}

// exchange writes the rank's half of a file and verifies the other half. It reports false if a rank has ended.
func (r rank) exchange(file string, round int) (both bool, err error) {
	if _, err := os.Stat(halvesEnd); err == nil {
		return false, nil
	}
	other := rank{r.dir, 1 - r.n}
	if round%3 == r.n { // the ranks are late in turn, and begin together in each third round
		if err := other.awaitData(file, round); err != nil {
			return false, err
		}
	}
	if err := r.write(file, round); err != nil {
		return false, err
	}
	if err := r.announce(round); err != nil {
		return false, err
	}
	for {
		closed, err := other.progress()
		if err != nil || closed == rankEnded {
			return false, err
		}
		if closed >= round {
			return true, other.verify(file, round)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// awaitData opens a file for writing again and again, until it is not empty or rank r has closed it. Some of
// those opens meet the close of r.
func (r rank) awaitData(file string, round int) error {
	for flags := os.O_CREATE | os.O_WRONLY; ; flags = os.O_WRONLY {
		size, err := sizeAtOpen(file, flags)
		if errors.Is(err, syscall.ENOSPC) {
			return nil // write waits for space
		}
		if err != nil || size > 0 {
			return err
		}
		closed, err := r.progress()
		if err != nil || closed >= round {
			return err
		}
		time.Sleep(time.Millisecond)
	}
}

func (r rank) half(round int) []byte {
	data := make([]byte, halfSize)
	_, _ = io.ReadFull(newContent(2*round+r.n), data)
	return data
}

// write writes the rank's half and closes the file. It waits for space if the soak has filled the disks.
func (r rank) write(file string, round int) error {
	for failed := false; ; failed = true {
		f, err := os.OpenFile(file, os.O_CREATE|os.O_WRONLY, 0o644)
		if err == nil {
			if failed {
				_ = f.Sync() // Linux repeats the error of a close until an fsync has returned it
			}
			_, err = f.WriteAt(r.half(round), int64(r.n*halfSize))
			err = errors.Join(err, f.Close())
		}
		if !errors.Is(err, syscall.ENOSPC) {
			return err
		}
		if err := noteFull(); err != nil {
			return err
		}
		time.Sleep(time.Second)
	}
}

// noteFull adds the current time to halvesFull.
func noteFull() error {
	f, err := os.OpenFile(halvesFull, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(f, time.Now().UnixNano())
	return errors.Join(err, f.Close())
}

// verify reads the rank's half from the server.
func (r rank) verify(file string, round int) error {
	f, err := os.OpenFile(file, os.O_RDONLY|syscall.O_DIRECT, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	got := make([]byte, halfSize)
	n, err := f.ReadAt(got, int64(r.n*halfSize))
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if !bytes.Equal(got[:n], r.half(round)) {
		return fmt.Errorf("rank %d has closed %s, but its half differs: %d bytes, of which %d are zeros", r.n, file, n, bytes.Count(got[:n], []byte{0}))
	}
	return nil
}

func (r rank) progressFile() string { return filepath.Join(r.dir, fmt.Sprint("rank", r.n)) }

func (r rank) announce(closed int) error { return os.Truncate(r.progressFile(), int64(closed)) }

func (r rank) progress() (closed int, err error) { return sizeAtOpen(r.progressFile(), os.O_RDONLY) }

// sizeAtOpen opens a file, so that the kernel asks the server for its size.
func sizeAtOpen(file string, flags int) (int, error) {
	f, err := os.OpenFile(file, flags, 0o644)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return int(info.Size()), nil
}
