package node

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/metrics"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/support"
	"github.com/hawserfs/hawser/conf"
)

// startSupport lets the node produce its files for a support bundle. The monitor answers other nodes before then.
func (n *Node) startSupport() {
	n.support.Store(&support.Node{
		Settings: func() conf.Config { return *n.settings.Load() },
		Status:   n.backend.LocalStatus,
		Metrics:  func() prometheus.Gatherer { return metrics.Registry(n.exporter().Fill) },
		Log:      n.output,
	})
}

// supportFile implements monitor.Config.SupportFile.
func (n *Node) supportFile(name string) ([]byte, error) {
	files := n.support.Load()
	if files == nil {
		return nil, errors.New("the server is starting")
	}
	return files.Read(n.ctx, name)
}
