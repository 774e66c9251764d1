package qualify

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/doctor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/speedtest"
)

// hardware gives the figures of a test cluster, whose nodes n1, n2 and so on each have a metadata disk, the SSD /ssd and
// the much slower hard disk /hdd. Its functions may be nil. They change the healthy figures, or fail a test.
type hardware struct {
	nodes int
	disk  func(monitor.DiskTest, *speedtest.DiskSpeed) error
	link  func(monitor.LinkTest, *speedtest.LinkSpeed) error
	down  string // the node that does not answer
}

// check runs the checks of the nodes on the hardware, and returns their report.
func (h hardware) check(t *testing.T) *Report {
	r := &run{report: new(Report), api: &api.Endpoints{}}
	r.Progress = func(string) {}
	r.Doctor = func(context.Context) doctor.Report { return doctor.Report{} }
	for i := range h.nodes {
		disks := []Disk{{Path: "/ssd", Class: "ssd"}, {Path: "/hdd", Class: "hdd"}}
		r.report.Nodes = append(r.report.Nodes, Node{Name: cluster.NodeID(fmt.Sprint("n", i+1)), Disks: disks})
	}
	r.api.Hosts = func(context.Context) ([]monitor.Host, error) { return nil, nil }
	r.api.ProbeNode = func(_ context.Context, node string) ([]monitor.Finding, error) {
		if node == h.down {
			return nil, errors.New("no answer")
		}
		return nil, nil
	}
	r.api.MeasureDisk = func(_ context.Context, test monitor.DiskTest) (d monitor.MeasuredDisk, err error) {
		d = monitor.MeasuredDisk{Path: "/meta", Speed: speedtest.DiskSpeed{Write: 900, Read: 2000, Sync: 100 * time.Microsecond}}
		if test.Path == "/hdd" {
			d.Speed = speedtest.DiskSpeed{Write: 120, Read: 180, Sync: 20 * time.Millisecond}
		}
		if h.disk != nil {
			err = h.disk(test, &d.Speed)
		}
		return d, err
	}
	r.api.MeasureLink = func(_ context.Context, test monitor.LinkTest) (speed speedtest.LinkSpeed, err error) {
		speed = speedtest.LinkSpeed{Rate: 1100, RoundTrip: 80 * time.Microsecond}
		if h.link != nil {
			err = h.link(test, &speed)
		}
		return speed, err
	}
	r.checkNodes(t.Context())
	return r.report
}

// wantWarnings checks that the nodes have exactly one finding for each wanted beginning, in their order.
func wantWarnings(t *testing.T, r *Report, want ...string) {
	t.Helper()
	var got []string
	for _, n := range r.Nodes {
		for _, f := range n.Findings {
			got = append(got, fmt.Sprintf("%s: %s", n.Name, f.Message))
		}
	}
	matches := len(got) == len(want)
	for i := range min(len(got), len(want)) {
		matches = matches && strings.HasPrefix(got[i], want[i])
	}
	r.judge()
	if !matches || (r.Status == doctor.OK) != (len(want) == 0) {
		t.Errorf("got %s with\n%s\nwant\n%s", r.Status, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

// TestSlowDisksAreNamed gives three disks one bad figure each. Only those may be named: not the hard disks for being
// hard disks, not a disk with a small difference, and not one that is slow in only its first test.
func TestSlowDisksAreNamed(t *testing.T) {
	wantWarnings(t, hardware{nodes: 3}.check(t))
	disturbed := true
	r := hardware{nodes: 3, disk: func(test monitor.DiskTest, s *speedtest.DiskSpeed) error {
		switch string(test.Node) + test.Path {
		case "n1":
			s.Sync = 8 * time.Millisecond
		case "n1/ssd":
			s.Write, s.Sync = 400, 900*time.Microsecond
		case "n2/ssd":
			s.Read = 0.034
		case "n3/hdd":
			s.Write = 30
		case "n2/hdd":
			if disturbed {
				s.Read, disturbed = 1, false
			}
		}
		return nil
	}}.check(t)
	wantWarnings(t, r,
		"n1: the metadata disk /meta is far slower than its peers: sync 8ms against 100µs",
		"n2: the data disk /ssd is far slower than its peers: read 0.034 MB/s against 2000.0 MB/s",
		"n3: the data disk /hdd is far slower than its peers: write 30.0 MB/s against 120.0 MB/s")
}

// TestOnlySSDIsComparedWithHardDisks has one SSD and one hard disk. The SSD must be named if it is far slower
// than the hard disk, and the hard disk must not be named beside a healthy SSD.
func TestOnlySSDIsComparedWithHardDisks(t *testing.T) {
	wantWarnings(t, hardware{nodes: 1}.check(t))
	r := hardware{nodes: 1, disk: func(test monitor.DiskTest, s *speedtest.DiskSpeed) error {
		if test.Path == "/ssd" {
			s.Write = 12
		}
		return nil
	}}.check(t)
	wantWarnings(t, r, "n1: the data disk /ssd is far slower than its peers: write 12.0 MB/s against 120.0 MB/s")
}

// TestSlowLinksAreNamed slows the links that match a pattern. The report must name the node that they have
// in common, or else the link, and no healthy node.
func TestSlowLinksAreNamed(t *testing.T) {
	const rate = " this node are far slower than their peers: rate 110.0 MB/s against 1100.0 MB/s"
	for _, x := range []struct {
		nodes   int
		pattern string // in FROM>TO
		want    []string
	}{
		{3, "n3", []string{"n3: all 2 tested links from" + rate, "n3: all 2 tested links to" + rate}},
		{3, "n2>", []string{"n2: all 2 tested links from" + rate}},
		{50, ">n17", []string{"n17: all 4 tested links to" + rate}},
		{5, "n4>n1", []string{"n4: the link to node n1 is far slower"}},
		{2, "n1>", []string{"n1: the link to node n2 is far slower"}},
		{3, ">", nil},
	} {
		r := hardware{nodes: x.nodes, link: func(test monitor.LinkTest, s *speedtest.LinkSpeed) error {
			if strings.Contains(fmt.Sprintf("%s>%s", test.From, test.To), x.pattern) {
				s.Rate = 110
			}
			return nil
		}}.check(t)
		wantWarnings(t, r, x.want...)
	}

	disturbed := true
	r := hardware{nodes: 4, link: func(test monitor.LinkTest, s *speedtest.LinkSpeed) error {
		if disturbed {
			s.Rate, disturbed = 1, false
		}
		if test.From == "n3" && test.To == "n4" {
			s.RoundTrip = 5 * time.Millisecond
		}
		return nil
	}}.check(t)
	wantWarnings(t, r, "n3: the link to node n4 is far slower than its peers: round trip 5ms against 80µs")
}

// TestNumberOfLinkTests checks that every pair of up to five nodes is tested in both directions, and that
// each node of a larger cluster sends to four others.
func TestNumberOfLinkTests(t *testing.T) {
	for _, nodes := range []int{1, 2, 3, 4, 5, 6, 7, 50} {
		tests, partners := 0, map[cluster.NodeID]map[cluster.NodeID]bool{}
		r := hardware{nodes: nodes, link: func(test monitor.LinkTest, _ *speedtest.LinkSpeed) error {
			tests++
			if partners[test.From] == nil {
				partners[test.From] = map[cluster.NodeID]bool{}
			}
			partners[test.From][test.To] = true
			return nil
		}}.check(t)
		each := min(nodes-1, 4)
		for _, n := range r.Nodes {
			if len(partners[n.Name]) != each || tests != nodes*each {
				t.Fatalf("%d nodes: %d tests, in which %s sends to %v", nodes, tests, n.Name, partners[n.Name])
			}
		}
	}
}

// TestPartsThatAreNotMeasured has a node that does not answer, a full disk and a link that stalls.
// The report must give each reason once, and have the figures of the other parts.
func TestPartsThatAreNotMeasured(t *testing.T) {
	h := hardware{nodes: 4, down: "n4"}
	h.disk = func(test monitor.DiskTest, _ *speedtest.DiskSpeed) error {
		if test.Node == "n1" && test.Path == "/ssd" {
			return errors.New("it is full")
		}
		return nil
	}
	h.link = func(test monitor.LinkTest, _ *speedtest.LinkSpeed) error {
		if test.From == "n3" && test.To == "n1" {
			return errors.New("it stalls")
		}
		return nil
	}
	r := h.check(t)
	wantWarnings(t, r,
		"n1: the data disk /ssd was not measured: it is full",
		"n3: the link to node n1 was not measured: it stalls",
		"n4: its disks and links were not measured, because it did not answer")
	if disks, links := len(r.measuredDisks()), len(r.Links); disks != 8 || links != 5 {
		t.Errorf("%d disks and %d links have figures, want 8 and 5", disks, links)
	}
}
