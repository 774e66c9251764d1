package bundle

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/health"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/support"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/event"
)

const (
	// nodesAtOnce bounds the memory for the replies, here and in the server.
	nodesAtOnce = 16
	// eventsOfKind is the number of events that are taken of each kind, so that a flood of one kind displaces no other.
	eventsOfKind = 300
)

// A source produces a file.
type source func(context.Context) ([]byte, error)

// asJSON makes a report the source of a file.
func asJSON[T any](request func(context.Context) (T, error)) source {
	return func(ctx context.Context) ([]byte, error) {
		report, err := request(ctx)
		if err != nil {
			return nil, err
		}
		return support.JSON(report)
	}
}

// fetch adds some files to a directory, all at once. It returns the errors of those that it has not added.
func (c *collection) fetch(ctx context.Context, dir string, timeout time.Duration, sources map[string]source) map[string]error {
	failures := map[string]error{}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for name, produce := range sources {
		wg.Go(func() {
			data, err := within(ctx, timeout, produce)
			if err == nil {
				err = c.add(dir+name, data)
			}
			if err != nil {
				mu.Lock()
				defer mu.Unlock()
				failures[name] = err
			}
		})
	}
	wg.Wait()
	return failures
}

// collectCluster adds the files of the cluster and of its nodes. It returns the nodes that have supplied any.
func (c *collection) collectCluster(ctx context.Context, hosts []monitor.Host) (supplied []cluster.NodeID, _ error) {
	for _, name := range c.Nodes {
		if !slices.ContainsFunc(hosts, func(h monitor.Host) bool { return string(h.Node) == name }) {
			return nil, fmt.Errorf("there is no node %q: `hawser status` lists them", name)
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(1 + nodesAtOnce)
	g.Go(func() error {
		for name, err := range c.fetch(ctx, "", c.Timeout, c.clusterSources(hosts)) {
			c.lack("", name, err)
		}
		return nil
	})
	answered := make([]bool, len(hosts))
	for i, host := range hosts {
		if c.wants(host.Node) {
			g.Go(func() (err error) {
				answered[i], err = c.collectNode(ctx, host)
				return err
			})
		}
	}
	err := g.Wait()
	for i, host := range hosts {
		if answered[i] {
			supplied = append(supplied, host.Node)
		}
	}
	return supplied, err
}

// clusterSources returns the sources of the files that describe the whole cluster.
func (c *collection) clusterSources(hosts []monitor.Host) map[string]source {
	return map[string]source{
		"hosts.json":     func(context.Context) ([]byte, error) { return support.JSON(hosts) },
		"processes.json": asJSON(c.Server.Processes),
		"status.json":    asJSON(c.Server.Status),
		"health.json": asJSON(func(ctx context.Context) (health.Report, error) {
			status, err := c.Server.Status(ctx)
			return health.Assess(status), err
		}),
		"events.txt": c.events,
		"jobs.json":  asJSON(c.Server.Jobs),
		"history.json": asJSON(func(ctx context.Context) (monitor.History, error) {
			return c.Server.History(ctx, c.created.Add(-time.Hour))
		}),
		"exports.json": asJSON(c.Server.Exports),
		"remotes.json": asJSON(c.Server.Remotes),
		"lifecycle.json": asJSON(func(ctx context.Context) ([]api.LifecycleStatus, error) {
			return c.Server.LifecycleRules(ctx, "")
		}),
	}
}

// events returns the latest events of each kind. The queries run at once, because each waits for the nodes that hang.
func (c *collection) events(ctx context.Context) ([]byte, error) {
	pages := make([]eventlog.Page, len(event.Kinds()))
	var g errgroup.Group
	for i, kind := range event.Kinds() {
		g.Go(func() error {
			found, err := c.Server.Events(ctx, eventlog.Query{Kinds: []event.Kind{kind}, Limit: eventsOfKind})
			pages[i] = found.Page
			return err
		})
	}
	err := g.Wait()
	return eventsText(pages), err
}

func eventsText(pages []eventlog.Page) []byte {
	return support.Events(eventlog.Query{Limit: len(pages) * eventsOfKind}.Merge(pages...).Events)
}

// collectNode adds the files of a node, and reports whether its server has supplied any. It fails only if the caller lacks the role.
func (c *collection) collectNode(ctx context.Context, host monitor.Host) (supplied bool, _ error) {
	files := func(names ...string) map[string]source {
		sources := map[string]source{}
		for _, name := range names {
			sources[name] = func(ctx context.Context) ([]byte, error) {
				file, err := c.Server.SupportFile(ctx, string(host.Node), name)
				if err != nil {
					return nil, err
				}
				return support.Decompress(file.Gzip)
			}
		}
		return sources
	}
	dir := "node-" + url.PathEscape(string(host.Node)) + "/"
	// A server that is deadlocked still supplies its goroutines, so no file waits for another.
	first := files(support.SettingsFile, support.StatusFile, support.LogFile, support.JournalFile, support.MetricsFile,
		support.GoroutinesFile, support.LeaksFile, support.HeapFile)
	failures := c.fetch(ctx, dir, c.Timeout, first)
	if len(failures) == len(first) {
		return false, c.lackNode(host, failures[support.SettingsFile])
	}
	// The profile comes last, so that it does not show the work for the other files.
	profiling := c.fetch(ctx, dir, c.Timeout+support.ProfileTime, files(support.CPUFile))
	if err := profiling[support.CPUFile]; err != nil {
		failures[support.CPUFile] = err
	}
	for name, err := range failures {
		c.lack(host.Node, name, err)
	}
	return true, nil
}

// lackNode records why a node has supplied nothing. It returns an error instead if the caller lacks the role.
func (c *collection) lackNode(host monitor.Host, cause error) error {
	if errors.Is(cause, cluster.EACCES) {
		return needsAdmin(cause)
	}
	c.lack(host.Node, "", cause)
	return nil
}
