// Package apply makes a cluster match a YAML file, and prints a cluster in that form. It uses
// only the admin API.
//
// To add a section, define it in a file of its own, like snapshots.go, and list it in sections.
//
// # Invariants
//
// Nothing is changed unless the whole file is valid (NewPlan). A plan starts no conversion
// (planClass), and never lowers a retention below the existing snapshots (retentionRisk).
package apply

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/internal/exports"
)

// A section is a top-level key of the file, whose value is a list.
type section struct {
	name string
	// plan validates the list and adds its changes to the plan. It must have no effect
	// on the cluster. Most sections use eachEntry.
	plan func(ctx context.Context, p *planner, list *yaml.Node)
	// dump describes the cluster with entries for which plan adds no change.
	dump func(ctx context.Context, d *dumper) ([]record, error)
	// rare omits the section from a dump if it is empty.
	rare bool
	// typedPaths says that the section keeps the junctions in its paths. The others follow them.
	typedPaths bool
}

// sections are planned in this order, so each can use what the earlier ones create.
var sections = []section{
	poolSection,
	volumeSection,
	junctionSection,
	directorySection,
	classSection,
	quotaSection,
	snapshotSection,
	backupSection,
	lifecycleSection,
	exportSection,
	addressSection,
	sealSection,
}

// stepTimeout limits one change, or the planning of one entry. A change to the exports can
// wait for a minute if a node is unreachable.
const stepTimeout = 90 * time.Second

// An Action is a kind of change.
type Action string

// The actions.
const (
	Create Action = "create"
	Update Action = "update"
	Remove Action = "remove"
)

// A Change is one difference between the cluster and the file.
type Change struct {
	Action Action `json:"action"`
	Kind   string `json:"kind"`
	Name   string `json:"name"` // safe to display
	From   string `json:"from,omitempty"`
	To     string `json:"to,omitempty"`
	// Risk explains how the change reduces the protection of data, if it does.
	Risk string `json:"risk,omitempty"`
	Done bool   `json:"done"`

	// Changes run in the order of their paths, so that a new directory inherits the class
	// and the quota that the file gives its parent. Those without a path run last.
	path string
	run  func(context.Context) error
	// omits means that the change shuts out clients only because the file does not mention them.
	omits bool
}

// Two values of Change.path that sort after all paths, which start with a slash.
const (
	afterPaths = "}"
	noPath     = "~"
)

// String returns the change as a line of a diff.
func (c *Change) String() string {
	sign, detail := "~", c.From+" -> "+c.To
	switch c.Action {
	case Create:
		sign, detail = "+", c.To
	case Remove:
		sign, detail = "-", c.From
	}
	if detail != "" {
		detail = ": " + detail
	}
	return fmt.Sprintf("%s %s %s%s", sign, c.Kind, c.Name, detail)
}

// MarshalJSON writes the path in Name with the escapes of /etc/exports, as earlier releases did.
func (c *Change) MarshalJSON() ([]byte, error) {
	type fields Change
	f := fields(*c)
	if literal, err := strconv.QuotedPrefix(c.Name); err == nil && c.Name[0] == '"' {
		path, _ := strconv.Unquote(literal) // QuotedPrefix has checked it
		f.Name = exports.QuotePath(path) + c.Name[len(literal):]
	}
	return json.Marshal(f)
}

// A Plan lists the changes that make the cluster match a file.
type Plan struct {
	Changes []*Change `json:"changes"`
	Notices []string  `json:"notices,omitempty"` // Run can add more
	// EachChild lists the directories to which the file gives an each_child quota.
	EachChild []EachChild `json:"-"`
}

// An EachChild is a directory whose new subdirectories get a quota.
type EachChild struct {
	Path    string
	Changed bool // the plan sets or changes the quota
}

// Options control Plan.Run.
type Options struct {
	DryRun    bool
	AllowRisk bool
	// RemoveExports permits the removal of the exports and rules that an exports section omits.
	RemoveExports bool
	Progress      func(done int) // called before each change; may be nil
}

// ErrRisk means that a plan has a change with a Risk, which was not allowed.
var ErrRisk = errors.New("nothing was changed, because the file reduces the protection of data: see the warnings, then pass --allow-reduced-protection")

// ErrUnlistedExports means that a plan removes exports, which was not allowed. To keep them would hide that
// their clients still have access.
var ErrUnlistedExports = errors.New("nothing was changed, because the exports section omits existing exports or rules: add them to the file, or pass --remove-exports")

// Run makes the changes, and stops at the first failure. A new plan continues from there.
func (p *Plan) Run(ctx context.Context, o Options) error {
	if !o.AllowRisk && slices.ContainsFunc(p.Changes, func(c *Change) bool { return c.Risk != "" }) {
		return ErrRisk
	}
	if !o.RemoveExports && slices.ContainsFunc(p.Changes, func(c *Change) bool { return c.omits }) {
		return ErrUnlistedExports
	}
	if o.DryRun {
		return nil
	}
	for i, c := range p.Changes {
		if o.Progress != nil {
			o.Progress(i)
		}
		ctx, cancel := context.WithTimeout(ctx, stepTimeout)
		err := c.run(ctx)
		cancel()
		if err != nil {
			return fmt.Errorf("failed to %s %s %s: %w\n%d of %d changes are done: apply the file again to continue", c.Action, c.Kind, c.Name, err, i, len(p.Changes))
		}
		c.Done = true
	}
	return nil
}

func (p *Plan) notice(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(p.Notices, text) {
		p.Notices = append(p.Notices, text)
	}
}
