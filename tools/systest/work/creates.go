package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

// creates measures the latency of creating files in one thread, and meanwhile the round-trip
// time to addr and the latency of a chain of relays.
func creates(dir, addr, relayAddr string, seconds int) error {
	chain, err := net.Dial("tcp", relayAddr)
	if err != nil {
		return err
	}
	defer chain.Close()
	if err := exchange(chain, -1); err != nil { // makes the relays connect
		return err
	}
	time.Sleep(time.Second) // a load that was started with this program fills the queues
	begun := time.Now()
	end := begun.Add(time.Duration(seconds) * time.Second)
	var opens, trips, exchanges []float64
	var files []*os.File // closed at the end, so that the time goes into samples
	var g errgroup.Group
	g.Go(func() (err error) {
		trips, err = latencies(end, 50*time.Millisecond, func(int) error {
			c, err := net.Dial("tcp", addr)
			if err != nil {
				return err
			}
			return c.Close()
		})
		return err
	})
	g.Go(func() (err error) {
		opens, err = latencies(end, 0, func(i int) error {
			f, err := os.Create(fmt.Sprintf("%s/%d-%d", dir, os.Getpid(), i))
			files = append(files, f)
			return err
		})
		return err
	})
	g.Go(func() (err error) {
		exchanges, err = latencies(end, 0, func(i int) error { return exchange(chain, i) })
		return err
	})
	if err := g.Wait(); err != nil {
		return err
	}
	fmt.Println(float64(len(opens)) / time.Since(begun).Seconds())
	for _, ms := range [][]float64{opens, trips, exchanges} {
		fmt.Println(ms[len(ms)/2], ms[len(ms)*99/100])
	}
	for _, f := range files {
		err = errors.Join(err, f.Close())
	}
	return err
}

// latencies calls do until end, at least once, and returns the sorted durations in ms.
func latencies(end time.Time, pause time.Duration, do func(i int) error) (ms []float64, err error) {
	for i := 0; i == 0 || time.Now().Before(end); i++ {
		begun := time.Now()
		if err := do(i); err != nil {
			return nil, err
		}
		ms = append(ms, time.Since(begun).Seconds()*1000)
		time.Sleep(pause)
	}
	slices.Sort(ms)
	return ms, nil
}
