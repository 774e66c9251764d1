package monitor

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A SupportFile is one of a node's files for a support bundle.
type SupportFile struct {
	Gzip []byte `json:"gzip"` // empty if the node has nothing to put into the file
}

// The timeout exceeds the one after which a node stops waiting for its own components.
var supportMethod = newMethod("support", (*Monitor).localSupportFile).withTimeout(time.Minute)

func (m *Monitor) localSupportFile(name string) (SupportFile, error) {
	compressed, err := m.cfg.SupportFile(name)
	return SupportFile{compressed}, err
}

// SupportFile fetches a file from a node.
func (m *Monitor) SupportFile(ctx context.Context, node, name string) (SupportFile, error) {
	nodes := m.nodes()
	i := slices.IndexFunc(nodes, func(n Node) bool { return string(n.ID) == node })
	if i < 0 {
		return SupportFile{}, cluster.ENOENT.Errorf("there is no node %q: `hawser status` lists them", node)
	}
	file, err := supportMethod.call(ctx, m, nodes[i], name)
	if errors.Is(err, cluster.EACCES) { // the caller would take it for a refusal of its own token
		err = errors.New(err.Error())
	}
	return file, err
}
