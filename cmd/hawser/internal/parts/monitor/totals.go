package monitor

import (
	"context"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/totals"
)

// A totalsReport tells another front-end what the sender has used of the exports' totals.
type totalsReport struct {
	Node cluster.NodeID `json:"node"`
	Uses []totals.Use   `json:"uses"`
}

var totalsMethod = newMethod("totals", (*Monitor).receiveTotals).withTimeout(time.Second)

// shareTotals sends this node's reports until ctx ends. A node that does not answer delays no other node's report.
func (m *Monitor) shareTotals(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()
	m.cfg.Totals.Share(ctx, func(uses []totals.Use) int {
		others := m.cfg.FrontEnds()
		for _, node := range others {
			calls.Go(func() {
				_, _ = totalsMethod.call(ctx, m, node, totalsReport{m.cfg.Self, uses}) // health reports a broken link
			})
		}
		return len(others)
	})
}

func (m *Monitor) receiveTotals(r totalsReport) (struct{}, error) {
	m.cfg.Totals.Receive(string(r.Node), r.Uses)
	return struct{}{}, nil
}
