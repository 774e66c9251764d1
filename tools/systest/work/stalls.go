package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// shortest is the latency from which a call counts as a stall.
const shortest = 50 * time.Millisecond

// stalls continually makes small calls until another client creates the file end in dir. For
// each stall it prints the start in nanoseconds of Unix time, the duration in nanoseconds, and
// the name of the call.
func stalls(dir string) error {
	var mu sync.Mutex
	var long []string
	timed := func(what string, call func() error) error {
		began := time.Now()
		err := call()
		if took := time.Since(began); took >= shortest {
			mu.Lock()
			long = append(long, fmt.Sprintln(began.UnixNano(), int64(took), what))
			mu.Unlock()
		}
		if err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
		return nil
	}
	f, err := os.OpenFile(filepath.Join(dir, "written"), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	defer f.Close()
	l, err := os.OpenFile(filepath.Join(dir, "locked"), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return err
	}
	defer l.Close()
	block := make([]byte, 4096)
	rounds := []func(i int) error{
		func(i int) error {
			if _, err := f.WriteAt(block, int64(i%64)*4096); err != nil {
				return err
			}
			return timed("fsync", f.Sync)
		},
		func(i int) error {
			name := filepath.Join(dir, fmt.Sprintf("d%d", i))
			return errors.Join(timed("mkdir", func() error { return os.Mkdir(name, 0o755) }), timed("rmdir", func() error { return os.Remove(name) }))
		},
		func(i int) error {
			name := filepath.Join(dir, fmt.Sprintf("f%d", i))
			return errors.Join(timed("create, write and close", func() error { return os.WriteFile(name, block, 0o644) }), timed("remove", func() error { return os.Remove(name) }))
		},
		func(int) error {
			return timed("lock and unlock", func() error { return errors.Join(lock(l, true), unlock(l)) })
		},
	}
	over := func() bool {
		_, err := os.Stat(filepath.Join(dir, "end"))
		return err == nil
	}
	var stop sync.WaitGroup
	ended := make(chan struct{})
	stop.Go(func() {
		defer close(ended)
		for !over() {
			time.Sleep(500 * time.Millisecond)
		}
	})
	err = parallel(len(rounds), func(worker int) error {
		for i := 0; ; i++ {
			select {
			case <-ended:
				return nil
			default:
			}
			if err := rounds[worker](i); err != nil {
				return err
			}
			time.Sleep(5 * time.Millisecond)
		}
	})
	if err != nil {
		return err
	}
	stop.Wait()
	fmt.Print(strings.Join(long, ""))
	return nil
}

// sessions runs n clients, each with a session, a file open for writing, and a lock on that
// file. Each writes periodically until the process is terminated.
func sessions(addr, dir string, n int) error {
	ctx := context.Background()
	return parallel(n, func(i int) error {
		c, err := client.Dial(ctx, addr, client.Options{Slots: 2})
		if err != nil {
			return err
		}
		at, err := c.Walk(ctx, dir)
		if err != nil {
			return err
		}
		f, err := c.CreateFile(ctx, at, fmt.Sprintf("session%d", i), 0o644)
		if err != nil {
			return err
		}
		if err := f.Lock(ctx, "owner", client.Range{Type: proto.WriteLt, Length: 1}); err != nil {
			return err
		}
		if i == n-1 {
			fmt.Println("ready")
		}
		for {
			if err := f.WriteAll(ctx, 0, []byte("here")); err != nil {
				return err
			}
			time.Sleep(5 * time.Second)
		}
	})
}

// fill makes n empty files in directories of dir, a thousand in each, with 32 clients.
func fill(addr, dir string, n int) error {
	const each = 1000
	ctx := context.Background()
	var next atomic.Int64
	return parallel(32, func(int) error {
		c, err := client.Dial(ctx, addr, client.Options{Slots: 2})
		if err != nil {
			return err
		}
		at, err := c.Walk(ctx, dir)
		if err != nil {
			return err
		}
		for {
			d := int(next.Add(1)) - 1
			if d*each >= n {
				return c.Close(ctx)
			}
			in, err := c.Mkdir(ctx, at, fmt.Sprint("filled", d), 0o755)
			if err != nil {
				return err
			}
			for i := range min(each, n-d*each) {
				f, err := c.CreateFile(ctx, in, fmt.Sprint("f", i), 0o644)
				if err != nil {
					return err
				}
				if err := f.Close(ctx); err != nil {
					return err
				}
			}
		}
	})
}
