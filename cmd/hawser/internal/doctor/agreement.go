package doctor

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/wait"
)

// compareEvery is how often a server compares its settings with those of other nodes.
const compareEvery = 10 * time.Second

// differingSettings returns the settings that must be the same on all nodes, and are not.
func differingSettings(hosts []monitor.Host) map[string]tally {
	settings := map[string]tally{}
	for _, h := range hosts {
		for name, value := range h.Settings {
			if settings[name] == nil {
				settings[name] = tally{}
			}
			settings[name].add(value, h.Node)
		}
	}
	maps.DeleteFunc(settings, func(_ string, values tally) bool { return len(values) < 2 })
	return settings
}

// Compare compares the settings of the nodes that hosts returns, until ctx ends.
func (w *Watch) Compare(ctx context.Context, hosts func(context.Context) []monitor.Host) {
	for wait.NextTick(ctx, compareEvery) {
		var found problem.List
		settings := differingSettings(hosts(ctx))
		for _, name := range slices.Sorted(maps.Keys(settings)) {
			found.Add(problem.SettingsDiffer, name, "%s must be the same on all nodes, but is %v", name, settings[name])
		}
		w.differences.Store(&found)
	}
}
