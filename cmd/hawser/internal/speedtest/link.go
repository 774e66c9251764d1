package speedtest

import (
	"context"
	"crypto/rand"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster/peer"
)

const (
	// The limits of the two phases of a link's test. They are short, because a node takes part in several tests in a row.
	roundTripTime = 100 * time.Millisecond
	linkTime      = 500 * time.Millisecond
	// linkConnections share each request, because one connection cannot fill a fast link.
	linkConnections = 4
)

// A LinkSpeed is the result of the test of one direction of a link.
type LinkSpeed struct {
	Rate float64 `json:"megabytes_per_second"` // in 10^6 bytes per second
	// RoundTrip is the shortest of several, because the others include waits for a CPU.
	RoundTrip time.Duration `json:"round_trip_ns"`
}

// Link measures the link to the node at addr, by sending it at most the given bytes on connections of its own.
func Link(ctx context.Context, from *peer.Endpoint, addr string, bytes int64) (speed LinkSpeed, _ error) {
	var probes []*peer.Probe
	for range linkConnections {
		probe, err := from.DialProbe(ctx, addr)
		if err != nil {
			return speed, err
		}
		defer probe.Close()
		probes = append(probes, probe)
	}
	times, err := latencies(roundTripTime, func() error { return probes[0].Send(ctx, nil) })
	if err != nil {
		return speed, err
	}
	speed.RoundTrip = times[0]

	data := make([]byte, maxRequest/linkConnections)
	rand.Read(data) // a tunnel may compress
	sends := transfer{bytes: limitBytes(bytes), duration: linkTime, latency: speed.RoundTrip}
	speed.Rate, _, err = sends.run(ctx, func(_, size int64) error {
		var g errgroup.Group
		for _, probe := range probes {
			g.Go(func() error { return probe.Send(ctx, data[:size/linkConnections]) })
		}
		return g.Wait()
	})
	return speed, err
}
