// Package support produces the files of `hawser support-bundle`, and keeps secrets and the contents
// of files out of them.
//
// Nothing is copied from a disk, from the environment or from a command line. Each file is built from a typed
// report, or from the fields of a log or configuration that an allow-list names (log.go, settings.go). Profiles
// have stacks and counts, and no memory. The texts that remain, such as errors, also pass through Redact.
package support

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime/pprof"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
	"golang.org/x/sync/singleflight"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/logging"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/wait"
)

// The files of a node. Nodes send each other these names: never change them.
const (
	SettingsFile   = "settings.yaml"
	StatusFile     = "status.json"
	LogFile        = "log.txt"
	JournalFile    = "journal.txt"
	MetricsFile    = "metrics.txt"
	GoroutinesFile = "goroutines.txt"
	LeaksFile      = "goroutine-leaks.txt"
	HeapFile       = "heap.pprof"
	CPUFile        = "cpu.pprof"
)

const (
	// MaxFile bounds each file, in bytes.
	MaxFile = 16 << 20
	// maxCompressed makes a file fit into a peer message, in base64.
	maxCompressed = cluster.MaxBlob / 4 * 3
	// ProfileTime is the length of the CPU profile.
	ProfileTime = 2 * time.Second
	// produceTimeout is how long a request waits for a component that hangs.
	produceTimeout = 45 * time.Second
)

// ErrTooLarge is the error for a file that exceeds its bound.
var ErrTooLarge = errors.New("it is too large for a support bundle")

// A Node produces the files of a running server. It is safe for concurrent use.
type Node struct {
	Settings func() conf.Config
	Status   func() api.Status
	Metrics  func() prometheus.Gatherer
	Log      *logging.Log // may be nil

	producing singleflight.Group
}

// Read returns a file compressed with gzip, or nothing if the file is empty. Requests for one file share its
// production, so that a component that hangs keeps only one goroutine. ctx must last as long as the server.
func (n *Node) Read(ctx context.Context, name string) ([]byte, error) {
	produced := n.producing.DoChan(name, func() (any, error) {
		data, err := n.produce(ctx, name)
		if err != nil {
			return nil, err
		}
		return compress(data)
	})
	select {
	case result := <-produced:
		compressed, _ := result.Val.([]byte) // nil after an error
		return compressed, result.Err
	case <-time.After(produceTimeout):
		return nil, fmt.Errorf("the server has not produced it within %v", produceTimeout)
	case <-ctx.Done():
		return nil, errors.New("the server is stopping")
	}
}

func (n *Node) produce(ctx context.Context, name string) ([]byte, error) {
	switch name {
	case SettingsFile:
		return Settings(n.Settings()), nil
	case StatusFile:
		return JSON(n.Status())
	case LogFile:
		return FilterLog(n.Log.Recent()), nil
	case JournalFile:
		if !n.Log.Journaled() {
			return nil, nil
		}
		return Journal(ctx)
	case MetricsFile:
		return metricsText(n.Metrics())
	case GoroutinesFile:
		return profile("goroutine", 1) // the form 2 would have the functions' arguments
	case LeaksFile:
		return profile("goroutineleak", 1)
	case HeapFile:
		return profile("heap", 0)
	case CPUFile:
		return profileCPU(ctx)
	}
	return nil, fmt.Errorf("this release has no file %.80q", name)
}

func metricsText(source prometheus.Gatherer) ([]byte, error) {
	families, err := source.Gather()
	if len(families) == 0 { // otherwise the error concerns only some of the metrics
		return nil, err
	}
	var text bytes.Buffer
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(&text, family); err != nil {
			return nil, err
		}
	}
	var out bytes.Buffer
	for line := range strings.Lines(text.String()) { // a label must not hide the other lines
		fmt.Fprintln(&out, Redact(strings.TrimSuffix(line, "\n")))
	}
	return out.Bytes(), nil
}

func profile(name string, form int) ([]byte, error) {
	var out bytes.Buffer
	err := pprof.Lookup(name).WriteTo(&out, form)
	return out.Bytes(), err
}

func profileCPU(ctx context.Context) ([]byte, error) {
	var out bytes.Buffer
	if err := pprof.StartCPUProfile(&out); err != nil {
		return nil, err
	}
	wait.Sleep(ctx, ProfileTime)
	pprof.StopCPUProfile()
	return out.Bytes(), nil
}

func compress(data []byte) ([]byte, error) {
	if len(data) == 0 {
		return nil, nil
	}
	if len(data) > MaxFile {
		return nil, ErrTooLarge
	}
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, _ = w.Write(data) // a Buffer takes everything
	_ = w.Close()
	if out.Len() > maxCompressed {
		return nil, ErrTooLarge
	}
	return out.Bytes(), nil
}

// Decompress returns the contents of a file that Node.Read has returned.
func Decompress(compressed []byte) ([]byte, error) {
	if len(compressed) == 0 {
		return nil, nil
	}
	r, err := gzip.NewReader(bytes.NewReader(compressed))
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(io.LimitReader(r, MaxFile+1))
	if len(data) > MaxFile {
		return nil, ErrTooLarge
	}
	return data, err
}
