package bundle

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/support"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
)

func empty[T any](context.Context) (report T, _ error) { return report, nil }

// troubledCluster has no quorum, and its nodes are named after their states.
func troubledCluster() *api.Endpoints {
	var file bytes.Buffer
	w := gzip.NewWriter(&file)
	_, _ = w.Write([]byte("text")) // a Buffer takes everything
	_ = w.Close()
	return &api.Endpoints{
		Hosts: func(context.Context) (hosts []monitor.Host, _ error) {
			for _, name := range []cluster.NodeID{"dead", "deadlocked", "frozen", "well"} {
				hosts = append(hosts, monitor.Host{Node: name, Version: "0.4.0"})
			}
			return hosts, nil
		},
		SupportFile: func(ctx context.Context, node, name string) (monitor.SupportFile, error) {
			switch {
			case node == "dead":
				return monitor.SupportFile{}, errors.New("connection refused")
			case node == "frozen", node == "deadlocked" && (name == support.StatusFile || name == support.MetricsFile):
				<-ctx.Done()
			}
			return monitor.SupportFile{Gzip: file.Bytes()}, ctx.Err()
		},
		Exports: func(ctx context.Context) ([]api.Export, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		},
		Processes: empty[[]api.Process], Status: empty[api.Status], Jobs: empty[monitor.Jobs], Remotes: empty[[]api.Remote],
		Events:         func(context.Context, eventlog.Query) (monitor.Events, error) { return monitor.Events{}, nil },
		History:        func(context.Context, time.Time) (monitor.History, error) { return monitor.History{}, nil },
		LifecycleRules: func(context.Context, string) ([]api.LifecycleStatus, error) { return nil, nil },
	}
}

// TestGaps collects from a cluster with each kind of trouble. The waits must overlap, and the summary must name
// what is missing and why. --node must leave the other nodes alone.
func TestGaps(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		began, o := time.Now(), Options{Version: "0.5.0", Server: troubledCluster(), Timeout: time.Minute}
		s, err := Write(t.Context(), io.Discard, began, o)
		if err != nil || time.Since(began) != o.Timeout || fmt.Sprint(s.Nodes) != "[deadlocked well]" {
			t.Errorf("got the nodes %v and the error %v after %v", s.Nodes, err, time.Since(began))
		}
		want := []string{
			"the archive lacks exports.json: no answer within 1m0s",
			"the archive lacks the files of node dead: connection refused",
			"the archive lacks metrics.txt, status.json of node deadlocked: no answer within 1m0s",
			"the archive lacks the files of node frozen: no answer within 1m0s",
		}
		if !slices.EqualFunc(s.Gaps, want, func(g Gap, text string) bool { return g.String() == text }) {
			t.Errorf("got the gaps %q", s.Gaps)
		}

		o.Nodes = []string{"well"}
		s, err = Write(t.Context(), io.Discard, began, o)
		if err != nil || len(s.Gaps) != 1 || fmt.Sprint(s.Nodes) != "[well]" {
			t.Errorf("with one node: got %+v, %v", s, err)
		}
	})
}

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

// TestFailures checks that an output that is full, an interruption and an unknown node each fail the whole archive.
func TestFailures(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		o := Options{Server: troubledCluster(), Timeout: time.Minute}
		if _, err := Write(t.Context(), fullDisk{}, time.Now(), o); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("on a full disk: got %v", err)
		}
		brief, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := Write(brief, io.Discard, time.Now(), o); err == nil {
			t.Error("an interrupted run has succeeded")
		}
		o.Nodes = []string{"unknown"}
		if _, err := Write(t.Context(), io.Discard, time.Now(), o); err == nil {
			t.Error("an unknown node was accepted")
		}
	})
}

// TestRefusedToken uses a token that may not even list the nodes. The error must name the role that the command needs.
func TestRefusedToken(t *testing.T) {
	refuse := func(context.Context) ([]monitor.Host, error) { return nil, cluster.EACCES }
	_, err := Write(t.Context(), io.Discard, time.Now(), Options{Server: &api.Endpoints{Hosts: refuse}, Timeout: time.Hour})
	if !strings.Contains(fmt.Sprint(err), "needs the role admin") {
		t.Errorf("got %v", err)
	}
}

// TestArchiveIsBounded checks that an archive refuses a file that is too large, and one for which it has no room left.
func TestArchiveIsBounded(t *testing.T) {
	a := newArchive(io.Discard, time.Now())
	if err := a.add("large", make([]byte, support.MaxFile+1)); !errors.Is(err, support.ErrTooLarge) {
		t.Errorf("a large file: got %v", err)
	}
	a.room = 15
	first, second := a.add("first", make([]byte, 10)), a.add("second", make([]byte, 10))
	if first != nil || !errors.Is(second, errFull) {
		t.Errorf("got %v and %v", first, second)
	}
}
