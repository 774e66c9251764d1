package problem

import (
	"slices"
	"sync"
)

// Faults records the current failures of a node's components for its status, at most one for
// each. The zero value is ready for concurrent use.
type Faults struct {
	mu      sync.Mutex
	reasons map[string]string // by component
}

// Set records a component's fault, or clears it if reason is empty. It reports whether
// that changed the table.
func (f *Faults) Set(component, reason string) (changed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.reasons[component] == reason {
		return false
	}
	if reason == "" {
		delete(f.reasons, component)
		return true
	}
	if f.reasons == nil {
		f.reasons = map[string]string{}
	}
	f.reasons[component] = reason
	return true
}

// List returns the faults as sorted "component: reason" lines.
func (f *Faults) List() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []string
	for component, reason := range f.reasons {
		out = append(out, component+": "+reason)
	}
	slices.Sort(out)
	return out
}
