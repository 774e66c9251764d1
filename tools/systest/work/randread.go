package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"syscall"
	"time"
)

// randomReads prints the rate at which one thread reads uncached blocks of a file.
func randomReads(path string, reads int) error {
	const block = 4096
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECT, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	buf, rng := make([]byte, block), rand.New(rand.NewPCG(1, 1))
	start := time.Now()
	for range reads {
		if _, err := f.ReadAt(buf, rng.Int64N(max(1, info.Size()/block))*block); err != nil {
			return err
		}
	}
	fmt.Println(float64(reads) / time.Since(start).Seconds())
	return nil
}
