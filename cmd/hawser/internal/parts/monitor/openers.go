package monitor

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
)

var openersMethod = newMethod("openers", (*Monitor).localOpeners)

func (m *Monitor) localOpeners(volumes []cluster.VolumeID) ([]uint64, error) {
	return m.cfg.Openers(volumes), nil
}

// Openers returns the ids of the clients that, as far as some nodes know, may have a file open
// in one of some volumes. An id can be repeated.
func (m *Monitor) Openers(ctx context.Context, nodes []Node, volumes []cluster.VolumeID) (clients []uint64, _ []Missing) {
	answers, missing := openersMethod.gather(ctx, m, nodes, volumes)
	for _, a := range answers {
		clients = append(clients, a.reply...)
	}
	return clients, missing
}
