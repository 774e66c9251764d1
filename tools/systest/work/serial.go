package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"syscall"
	"time"
)

// serialDirs is the number of directories over which serial spreads its files.
const serialDirs = 20

// serial performs one operation count times in one thread, and prints the operations per second.
// Each operation works on what the earlier ones left, in the order mkdir, create, read, rename, unlink.
// The changes avoid package os, which adds system calls: its Rename costs an extra LOOKUP.
func serial(dir, operation string, count int) error {
	data := make([]byte, 4096)
	_, _ = io.ReadFull(newContent(1), data)
	shuffled := rand.New(rand.NewPCG(1, 1)).Perm(max(count, 0))
	file := func(i int) string { return fmt.Sprintf("%s/d%d/f%d", dir, i%serialDirs, i) }
	do, ok := map[string]func(i int) error{
		"mkdir":  func(i int) error { return syscall.Mkdir(fmt.Sprintf("%s/d%d", dir, i), 0o755) },
		"create": func(i int) error { return createFile(file(i), data) },
		"read":   func(i int) error { return expectFile(file(shuffled[i]), data) },
		"rename": func(i int) error { return syscall.Rename(file(i), file(i)+".renamed") },
		"unlink": func(i int) error { return syscall.Unlink(file(i) + ".renamed") },
		"statfs": func(int) error { return syscall.Statfs(dir, new(syscall.Statfs_t)) },
	}[operation]
	if !ok {
		return fmt.Errorf("unknown operation %q", operation)
	}
	begun := time.Now()
	for i := range count {
		if err := do(i); err != nil {
			return fmt.Errorf("%s number %d in %s: %w", operation, i, dir, err)
		}
	}
	fmt.Println(float64(count) / time.Since(begun).Seconds())
	return nil
}

// createFile writes a file as most programs do: without O_EXCL and without fsync.
func createFile(path string, data []byte) error {
	fd, err := syscall.Open(path, syscall.O_WRONLY|syscall.O_CREAT|syscall.O_TRUNC, 0o644)
	if err != nil {
		return err
	}
	statErr := syscall.Fstat(fd, new(syscall.Stat_t))
	n, err := syscall.Write(fd, data)
	if err == nil && n < len(data) {
		err = io.ErrShortWrite
	}
	return errors.Join(statErr, err, syscall.Close(fd))
}

func expectFile(path string, want []byte) error {
	got, err := os.ReadFile(path)
	if err == nil && !bytes.Equal(got, want) {
		return fmt.Errorf("%s has the wrong content", path)
	}
	return err
}
