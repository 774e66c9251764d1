package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/scrub"
	"github.com/hawserfs/hawser/internal/event"
)

// A setting with the tag reload reaches its component in one of two ways: the component reads it
// from Node.settings through a function, such as tuning, or apply passes it on.

// WithLogLevel gives the node the function that changes the level of its logger.
func WithLogLevel(set func(name string)) Option { return func(n *Node) { n.setLogLevel = set } }

// WithSource calls Configured before the node answers any request.
func WithSource(load func() (conf.Config, error)) Option { return func(n *Node) { n.Configured(load) } }

// Configured sets the function that reads the configuration again.
func (n *Node) Configured(load func() (conf.Config, error)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.load = load
}

var errNoSource = errors.New("this node has no configuration file to reload: restart it")

// readNext returns the configuration of the next start, or the reason why that start would fail.
func (n *Node) readNext() (conf.Config, error) {
	n.mu.Lock()
	load := n.load
	n.mu.Unlock()
	if load == nil {
		return conf.Config{}, errNoSource
	}
	c, err := load()
	if err != nil {
		return c, err
	}
	return c, member.CheckIdentity(c.Node.Data, cluster.NodeID(c.Node.Name))
}

// changedSettings implements maintenance.Config.Changed. Calls share one read, so that a file that hangs keeps only one thread.
func (n *Node) changedSettings(ctx context.Context) []string {
	read := n.comparing.DoChan("", func() (any, error) {
		next, err := n.readNext()
		if err != nil {
			return nil, err
		}
		_, changes := n.settings.Load().Reloaded(next)
		return slices.Concat(changes.NeedsRestart, changes.Applied), nil
	})
	select {
	case result := <-read:
		changed, _ := result.Val.([]string) // nil for a file that does not load, which health reports
		return changed
	case <-ctx.Done():
		return nil
	}
}

// reread implements backend.Config.Reread.
func (n *Node) reread() (conf.Config, error) {
	c, err := n.readNext()
	if err == nil && c.FromEmptyFile() && !n.conf.FromEmptyFile() {
		// It may be in the middle of being written. The defaults would include another disk.
		err = errors.New("the file contains no settings")
	}
	if err == nil {
		// Only new paths are examined, because the disk of an old one may hang.
		added, old := c, n.disks.Listed()
		added.Node.Disks = slices.DeleteFunc(slices.Clone(c.Node.Disks), func(dir string) bool { return slices.Contains(old, dir) })
		err = added.CheckDisks()
	}
	if err != nil {
		return c, fmt.Errorf("failed to read the configuration, so nothing has changed:\n%w", err)
	}
	return c, nil
}

// Reload reads the configuration again, applies the settings that need no restart, and logs the
// outcome. If the configuration is invalid, nothing changes.
func (n *Node) Reload() (conf.Changes, error) {
	n.reloading.Lock()
	defer n.reloading.Unlock()
	next, err := n.reread()
	if err != nil {
		n.log.Error("failed to reload the configuration; nothing has changed", event.Node.Attr(), "err", errors.Unwrap(err))
		return conf.Changes{}, err
	}
	c, changes := n.settings.Load().Reloaded(next)
	n.apply(c)
	for _, warning := range next.Warnings {
		n.log.Warn("check the configuration", "reason", warning)
	}
	n.log.Info("reloaded the configuration", event.Node.Attr(), "applied", strings.Join(changes.Applied, ","))
	if len(changes.NeedsRestart) > 0 {
		n.log.Warn("some settings change only with a restart", event.Node.Attr(), "settings", strings.Join(changes.NeedsRestart, ","))
	}
	return changes, nil
}

// apply puts the reloadable settings of c into effect.
func (n *Node) apply(c conf.Config) {
	n.settings.Store(&c)
	if n.setLogLevel != nil {
		n.setLogLevel(c.Log.Level)
	}
	n.monitor.SetSlowOps(c.Log.SlowOps)
	n.disks.Server.SetPullRate(pullRate(c.Repair))
	n.disks.Reconfigure(c)
	n.resizeCaches()
}

// resizeCaches gives the caches their current sizes.
func (n *Node) resizeCaches() {
	n.resizing.Lock()
	defer n.resizing.Unlock()
	c := n.settings.Load().Cache
	if fs := n.fileSystem(); fs != nil {
		fs.Cache().Resize(int64(c.Data))
	}
	n.member.MetadataCache().Resize(int64(c.Metadata))
	if n.ssd != nil {
		n.ssd.Resize(int64(c.DiskSize), int64(c.DiskIndex))
	}
}

// tuning implements jobs.Config.Tuning.
func (n *Node) tuning() jobs.Tuning {
	c := n.settings.Load()
	return jobs.Tuning{
		LostAfter: c.Repair.After, RepairParallel: c.Repair.Parallel, PackRate: int64(c.Pack.Rate), RecodeRate: int64(c.EC.Rate),
		Scrub: scrub.Pace{Every: c.Scrub.Every, Rate: uint64(c.Scrub.Rate)},
	}
}

func (n *Node) lostAfter() time.Duration { return n.settings.Load().Repair.After }
