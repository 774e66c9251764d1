package monitor

import (
	"context"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/speedtest"
)

// A DiskTest asks a node to measure one of its disks.
type DiskTest struct {
	Node  cluster.NodeID `json:"node"`
	Path  string         `json:"path,omitempty"` // of a data disk that the node has open; empty for node.data
	Bytes int64          `json:"bytes"`          // to write and read, up to speedtest.MaxBytes
}

// A MeasuredDisk is the result of a DiskTest.
type MeasuredDisk struct {
	Path  string              `json:"path"`
	Class string              `json:"class,omitempty"` // ssd or hdd
	Speed speedtest.DiskSpeed `json:"speed"`
}

// A LinkTest asks a node to measure how fast it sends to another member.
type LinkTest struct {
	From  cluster.NodeID `json:"from"`
	To    cluster.NodeID `json:"to"`
	Bytes int64          `json:"bytes"` // to send, up to speedtest.MaxBytes
}

const (
	linkTestTimeout = 10 * time.Second
	// measureTimeout exceeds the times after which a node abandons the test of a disk or of a link.
	measureTimeout = 15 * time.Second
)

var (
	measureDiskMethod = newMethod("measure-disk", (*Monitor).localMeasureDisk).withTimeout(measureTimeout)
	measureLinkMethod = newMethod("measure-link", (*Monitor).localMeasureLink).withTimeout(measureTimeout)
)

// MeasureDisk runs a DiskTest.
func (m *Monitor) MeasureDisk(ctx context.Context, test DiskTest) (MeasuredDisk, error) {
	return m.measureOn(ctx, test.Node, measureDiskMethod, test)
}

// MeasureLink runs a LinkTest.
func (m *Monitor) MeasureLink(ctx context.Context, test LinkTest) (speedtest.LinkSpeed, error) {
	return m.measureOn(ctx, test.From, measureLinkMethod, test)
}

func (m *Monitor) measureOn[Q, R any](ctx context.Context, id cluster.NodeID, f method[Q, R], test Q) (result R, _ error) {
	node, err := m.findNode(id)
	if err != nil {
		return result, err
	}
	return f.call(ctx, m, node, test)
}

func (m *Monitor) localMeasureDisk(test DiskTest) (MeasuredDisk, error) {
	return m.probeAlone(func() (MeasuredDisk, error) { return m.cfg.MeasureDisk(test) })
}

func (m *Monitor) localMeasureLink(test LinkTest) (speed speedtest.LinkSpeed, _ error) {
	if test.To == m.cfg.Self {
		return speed, cluster.EINVAL.Errorf("node %s has no link to itself: name another node", test.To)
	}
	to, err := m.findNode(test.To)
	if err != nil {
		return speed, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), linkTestTimeout)
	defer cancel()
	speed, err = m.probeAlone(func() (speedtest.LinkSpeed, error) { return speedtest.Link(ctx, m.cfg.Peer, to.Addr, test.Bytes) })
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("the test did not finish within %v", linkTestTimeout)
	}
	return speed, err
}
