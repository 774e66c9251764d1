package fsm

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
)

// A Feature is a group of commands, fields or messages that a cluster may use from one feature level on.
type Feature struct {
	Name  string // a plural noun for error messages, such as "snapshots"
	Level cluster.Level
}

// Base is the feature of the commands that every release can apply.
var Base = Feature{Name: "basic commands", Level: cluster.Level1}

// FeatureMarks is the feature of KindMark.
var FeatureMarks = Feature{Name: "comparisons of replicas", Level: cluster.Level2}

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
	// Feature returns the zero Feature for a kind that the Core does not know.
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
	return m.feature(Kind(cmd[kindOffset])).Check(level)
}

func (m *Machine) feature(kind Kind) Feature {
	if kind == KindMark {
		return FeatureMarks
	}
	if kind == KindSkipWriters {
		return featureSkippedWriters
	}
	if core, ok := m.opts.Core.(FeatureLister); ok && kind >= FirstCoreKind {
		return core.Feature(kind)
	}
	return Base
}
