package api

import (
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/lifecycle"
)

// A LifecycleRule is identified by its Path and Match.
type LifecycleRule struct {
	Path string `json:"path"`
	lifecycle.Rule
	// Confirmed, in a request to set or remove the rule, skips the grace period of the
	// deletions that this causes. It does not release the brake.
	Confirmed bool `json:"confirmed,omitempty"`
}

// A LifecycleStatus is a rule and what it has done.
type LifecycleStatus struct {
	LifecycleRule
	lifecycle.Status
	Error string `json:"last_error,omitempty"`
	// Covered means that a junction covers the rule's directory, so the rule does nothing.
	Covered bool `json:"covered,omitempty"`
}

// A LifecyclePreview lists what a rule would do now, newest entry first.
type LifecyclePreview struct {
	LifecycleRule
	Missing bool              `json:"missing,omitempty"` // the directory does not exist
	Entries []lifecycle.Entry `json:"entries"`
}

// Deletions counts the entries that the rule would delete.
func (p *LifecyclePreview) Deletions() (entries int, bytes uint64) {
	for _, e := range p.Entries {
		if e.Delete {
			entries, bytes = entries+1, bytes+e.Bytes
		}
	}
	return entries, bytes
}
