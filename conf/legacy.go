package conf

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/internal/yamlfile"
)

// legacyText returns a scalar as the first release read it: converted to its YAML
// type and printed again, which turns 010 into 8 and 1.10 into 1.1.
func legacyText(n *yaml.Node) string {
	var v any
	if err := n.Decode(&v); err != nil {
		return n.Value
	}
	if f, ok := v.(float64); ok {
		return strconv.FormatFloat(f, 'f', -1, 64)
	}
	return fmt.Sprint(v)
}

// keepStoredName keeps a node name that the first release misread and stored,
// because a node cannot be renamed. A rack needs no such care: the cluster
// updates it from the node's heartbeats.
func (l *loader) keepStoredName() {
	n, node := l.inputs["node.name"].node, &l.config.Node
	if n == nil || yamlfile.IsNull(n) {
		return
	}
	old := legacyText(n)
	if old == node.Name {
		return
	}
	// Package member owns this file, and reports an unreadable one at startup.
	var stored struct {
		Node string `json:"node"`
	}
	text, err := os.ReadFile(filepath.Join(node.Data, "node.json"))
	if err == nil && json.Unmarshal(text, &stored) == nil && stored.Node == old {
		l.warn("node.name", "is %s, but an earlier release stored it as %q, which stays in use: set it to %q", node.Name, old, old)
		node.Name = old
	}
}
