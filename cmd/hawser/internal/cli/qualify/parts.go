package qualify

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/speedtest"
)

// The checks of the findings about single disks and links.
const (
	diskCheck = "disk-speed"
	linkCheck = "link-speed"
)

// nodesAtOnce is how many nodes measure one of their disks at the same time.
const nodesAtOnce = 16

// measureParts measures the disks and links of some nodes, and warns of those that are far slower than their peers.
// A part that looks slow is measured again, so that a passing load does not make it the cause.
func (r *run) measureParts(ctx context.Context, nodes []*Node) {
	r.Progress("measuring each disk")
	var g errgroup.Group
	g.SetLimit(nodesAtOnce)
	for _, n := range nodes {
		g.Go(func() error {
			r.measureDisks(ctx, n)
			return nil
		})
	}
	_ = g.Wait() // no function fails
	r.judgeDisks(ctx)
	r.measureLinks(ctx, nodes)
	r.judgeLinks(ctx)
}

// testBytes is what the test of one part may move. A small benchmark makes those tests small too.
func (r *run) testBytes() int64 {
	return min(r.Bench.FileSize, speedtest.MaxBytes) * int64(r.Bench.Jobs)
}

func (r *run) testDisk(ctx context.Context, node cluster.NodeID, path string) (monitor.MeasuredDisk, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return r.api.MeasureDisk(ctx, monitor.DiskTest{Node: node, Path: path, Bytes: r.testBytes()})
}

func (r *run) testLink(ctx context.Context, l Link) (speedtest.LinkSpeed, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return r.api.MeasureLink(ctx, monitor.LinkTest{From: l.From, To: l.To, Bytes: r.testBytes()})
}

// measureDisks measures a node's disks one at a time, because they can share a device or a controller.
func (r *run) measureDisks(ctx context.Context, n *Node) {
	const remedy = "see the other findings about this node, and `hawser health`"
	metadata, err := r.testDisk(ctx, n.Name, "")
	if err != nil {
		n.warn(diskCheck, fmt.Sprintf("the metadata disk was not measured: %v", err), remedy)
	} else {
		n.Metadata = &metadata
	}
	for i, d := range n.Disks {
		if d.Path == "" { // the node has not reported this disk, and an empty path would name node.data
			n.warn(diskCheck, "a data disk was not measured, because the node has not opened it", remedy)
			continue
		}
		measured, err := r.testDisk(ctx, n.Name, d.Path)
		if err != nil {
			n.warn(diskCheck, fmt.Sprintf("the data disk %s was not measured: %v", d.Path, err), remedy)
			continue
		}
		n.Disks[i].Speed = &measured.Speed
	}
}

// judgeDisks warns of each disk that is far slower than its peers in two tests.
func (r *run) judgeDisks(ctx context.Context) {
	disks := r.report.measuredDisks()
	for _, d := range disks {
		if d.shortfalls(disks) == "" {
			continue
		}
		r.Progress(fmt.Sprintf("measuring the %s of node %s again", d.name, d.node.Name))
		again, err := r.testDisk(ctx, d.node.Name, d.testPath)
		if err == nil {
			*d.speed = betterDisk(*d.speed, again.Speed)
		}
	}
	for _, d := range disks {
		if evidence := d.shortfalls(disks); evidence != "" {
			d.node.warn(diskCheck, fmt.Sprintf("the %s is far slower than its peers: %s", d.name, evidence),
				"check the disk's health, its controller and what else uses it; if it is a hard disk, check its class")
		}
	}
}

// planLinks returns the links to test among some nodes, in both directions. Each node is paired with the next node
// and with one about half the list away. That gives all pairs of up to five nodes, and four partners for each of more.
func planLinks(nodes []*Node) (links []Link) {
	for _, distance := range []int{1, max(2, (len(nodes)-1)/2)} {
		for i, a := range nodes {
			b := nodes[(i+distance)%len(nodes)]
			there, back := Link{From: a.Name, To: b.Name}, Link{From: b.Name, To: a.Name}
			if a != b && !slices.Contains(links, there) {
				links = append(links, there, back)
			}
		}
	}
	return links
}

// measureLinks measures one link at a time, because links share ports and switches.
func (r *run) measureLinks(ctx context.Context, nodes []*Node) {
	for _, l := range planLinks(nodes) {
		if ctx.Err() != nil {
			return
		}
		r.Progress(fmt.Sprintf("measuring the link from node %s to node %s", l.From, l.To))
		var err error
		l.LinkSpeed, err = r.testLink(ctx, l)
		if err != nil {
			r.report.node(l.From).warn(linkCheck, fmt.Sprintf("the link to node %s was not measured: %v", l.To, err), "see `hawser health` on both nodes")
			continue
		}
		r.report.Links = append(r.report.Links, l)
	}
}

// judgeLinks warns of the links that are far slower than their peers in two tests.
func (r *run) judgeLinks(ctx context.Context) {
	links := r.report.Links
	usual := usualLink(links)
	for i, l := range links {
		if linkShortfalls(l.LinkSpeed, usual) == "" || ctx.Err() != nil {
			continue
		}
		r.Progress(fmt.Sprintf("measuring the link from node %s to node %s again", l.From, l.To))
		again, err := r.testLink(ctx, l)
		if err == nil {
			links[i].LinkSpeed = betterLink(l.LinkSpeed, again)
		}
	}
	r.report.warnOfSlowLinks(usual)
}
