package member

import (
	"maps"
	"slices"
	"strings"
	"sync"
)

// Faults holds the reasons why a node cannot append, apply or serve. A node with at
// least one fault is sick. The zero value has none. It is safe for concurrent use.
type Faults struct {
	mu     sync.Mutex
	causes map[string]string // by source
}

// maxCause bounds, in bytes, the text that every heartbeat carries.
const maxCause = 1024

// Set records the fault of a source, such as "group 3 state machine", replacing the
// source's earlier one. A nil err clears it. Set does not block.
func (f *Faults) Set(source string, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil {
		delete(f.causes, source)
		return
	}
	if f.causes == nil {
		f.causes = map[string]string{}
	}
	f.causes[source] = err.Error()
}

// Cause describes all faults in one line of bounded length. It is empty if there are none.
func (f *Faults) Cause() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var parts []string
	for _, source := range slices.Sorted(maps.Keys(f.causes)) {
		parts = append(parts, source+": "+f.causes[source])
	}
	cause := strings.ReplaceAll(strings.Join(parts, "; "), "\n", ", ")
	if len(cause) > maxCause {
		cause = strings.ToValidUTF8(cause[:maxCause], "") + "..."
	}
	return cause
}

// Faults returns this node's faults, for components to report and clear theirs.
func (n *Node) Faults() *Faults { return n.faults }
