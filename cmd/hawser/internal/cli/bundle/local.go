package bundle

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/hawserfs/hawser/cmd/hawser/internal/doctor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/support"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/event"
)

// Local describes the node on the machine where the command runs.
type Local struct {
	// Config is its configuration. With an error, it may be incomplete, and Node.Data is a guess.
	Config conf.Config
	Err    error
}

// localDir has what the command finds on its own machine.
const localDir = "local/"

// collectLocal adds what can be read without the node's server. It takes no lock and writes nothing.
func (c *collection) collectLocal(ctx context.Context) {
	sources := map[string]source{
		"host.json":          c.localHost,
		support.SettingsFile: c.Local.settings,
		support.JournalFile:  support.Journal,
		"events.txt":         c.Local.events,
	}
	for name, err := range c.fetch(ctx, localDir, c.Timeout, sources) {
		c.lack("", localDir+name, err)
	}
}

func (c *collection) localHost(context.Context) ([]byte, error) {
	facts := doctor.Facts(c.Local.Config, c.Version)
	facts.Settings = nil // they have a file of their own, if they are valid
	return support.JSON(facts)
}

func (l *Local) settings(context.Context) ([]byte, error) {
	if l.Err != nil {
		return nil, fmt.Errorf("the configuration is invalid: %w", l.Err)
	}
	return support.Settings(l.Config), nil
}

// events returns the saved events, which include copies of those of other nodes.
func (l *Local) events(context.Context) ([]byte, error) {
	file, err := os.Open(filepath.Join(l.Config.Node.Data, eventlog.FileName)) // Load would only log the error
	if err != nil {
		return nil, err
	}
	defer file.Close()
	log := eventlog.New("")
	log.Load(l.Config.Node.Data, func() bool { return false }, slog.New(slog.DiscardHandler))
	var pages []eventlog.Page
	for _, kind := range event.Kinds() {
		pages = append(pages, log.Query(eventlog.Query{Kinds: []event.Kind{kind}, Limit: eventsOfKind}))
	}
	return eventsText(pages), nil
}
