package main

import (
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

// creates measures the latency of creating files in one thread, and meanwhile the round-trip
// time to addr.
func creates(dir, addr string, seconds int) error {
	begun := time.Now()
	end := begun.Add(time.Duration(seconds) * time.Second)
	var opens, trips []float64
	var g errgroup.Group
	g.Go(func() (err error) {
		trips, err = latencies(end, 50*time.Millisecond, func(int) (io.Closer, error) { return net.Dial("tcp", addr) })
		return err
	})
	g.Go(func() (err error) {
		opens, err = latencies(end, 0, func(i int) (io.Closer, error) { return os.Create(fmt.Sprintf("%s/%d-%d", dir, os.Getpid(), i)) })
		return err
	})
	if err := g.Wait(); err != nil {
		return err
	}
	fmt.Println(float64(len(opens))/time.Since(begun).Seconds(), opens[len(opens)/2], opens[len(opens)*99/100], trips[len(trips)/2], trips[len(trips)*99/100])
	return nil
}

// latencies calls open until end, at least once, and returns the sorted durations in ms.
func latencies(end time.Time, pause time.Duration, open func(i int) (io.Closer, error)) (ms []float64, err error) {
	for i := 0; i == 0 || time.Now().Before(end); i++ {
		begun := time.Now()
		c, err := open(i)
		if err != nil {
			return nil, err
		}
		ms = append(ms, time.Since(begun).Seconds()*1000)
		if err := c.Close(); err != nil {
			return nil, err
		}
		time.Sleep(pause)
	}
	slices.Sort(ms)
	return ms, nil
}
