package fsm

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
)

// A Feature is a group of commands, fields or messages that a cluster may use from one feature level on.
// Only what is newer than cluster.OldestLevel has a feature. The zero value is available at every level.
type Feature struct {
	Name  string // a plural noun for error messages, such as "snapshots"
	Level cluster.Level
}

// Check returns a LevelError if a cluster at the given level must not use f. The command tables
// already check each proposal's kind. Check is for what they cannot see: a new field or message,
// a dry run, or work that must not begin if a later command would be refused.
func (f Feature) Check(level cluster.Level) error {
	if level < f.Level {
		return LevelError{f}
	}
	return nil
}

// A FeatureLister is a Core that knows the feature of each of its commands.
type FeatureLister interface {
	// Feature returns the zero Feature for a kind that needs none, or that the Core does not know.
	Feature(Kind) Feature
}

// A LevelError reports that a command or a request was refused because the cluster's feature
// level is too low for it. It wraps cluster.EINVAL.
type LevelError struct{ Feature Feature }

// Error names the feature and the remedy.
func (e LevelError) Error() string {
	return fmt.Sprintf("%s need feature level %d: upgrade every node, then run `hawser upgrade finish`", e.Feature.Name, e.Feature.Level)
}

// Unwrap returns cluster.EINVAL.
func (LevelError) Unwrap() error { return cluster.EINVAL }

// CheckLevel returns a LevelError if a cluster at the given level must not propose the
// encoded command cmd, because a node that runs an older release would stop at it. Only
// the command's kind is checked: the proposer chooses optional fields by the level.
func (m *Machine) CheckLevel(cmd []byte, level cluster.Level) error {
	const kindOffset = 1 // after the version, in every version of the envelope
	if len(cmd) <= kindOffset {
		return nil // every release rejects it in the same way
	}
	kind := Kind(cmd[kindOffset])
	if core, ok := m.opts.Core.(FeatureLister); ok && kind >= FirstCoreKind {
		return core.Feature(kind).Check(level)
	}
	return nil
}
