package qualify

import (
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/doctor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/speedtest"
	"github.com/hawserfs/hawser/tools/bench"
	"github.com/hawserfs/hawser/tools/conformance"
)

// A Report is the result of a qualification. Sites share it, so it copies single fields of the
// server's replies, and never a whole status or configuration.
type Report struct {
	Status  doctor.Severity `json:"status"`           // OK, Warning or Error
	Errors  []string        `json:"errors,omitempty"` // of the tests that failed or did not finish
	Version string          `json:"version"`
	Began   time.Time       `json:"began"`
	Client  cluster.NodeID  `json:"client"` // the node on which the command ran
	Class   string          `json:"class"`  // of the directory
	Nodes   []Node          `json:"nodes"`
	Links   []Link          `json:"links,omitempty"`
	// Findings are those of `hawser doctor` on Client, except for its disks.
	Findings    []doctor.Finding    `json:"findings"`
	Bench       *bench.Report       `json:"bench,omitempty"`
	Conformance *conformance.Report `json:"conformance,omitempty"`
	Failover    *Failover           `json:"failover,omitempty"`
}

// A Node describes the hardware of a node, and its results.
type Node struct {
	Name       cluster.NodeID   `json:"name"`
	Roles      string           `json:"roles"`
	CPUs       int              `json:"cpus"`
	Memory     uint64           `json:"memory_bytes"`
	Kernel     string           `json:"kernel"`
	MTU        int              `json:"mtu"`
	RoundTrip  time.Duration    `json:"round_trip_ns"` // of one request from the report's Client
	Disks      []Disk           `json:"disks"`
	Findings   []doctor.Finding `json:"findings"`
	Throughput *Throughput      `json:"throughput,omitempty"` // nil unless it serves the directory
	// Metadata is the disk of node.data, or nil if that was not measured.
	Metadata *monitor.MeasuredDisk `json:"metadata_disk,omitempty"`
}

// A Disk is a data disk.
type Disk struct {
	Path     string `json:"path"`
	Class    string `json:"class,omitempty"` // ssd or hdd
	Capacity uint64 `json:"capacity_bytes"`
	// Speed is nil if the disk was not measured.
	Speed *speedtest.DiskSpeed `json:"speed,omitempty"`
}

// A Link is one direction between two nodes.
type Link struct {
	From cluster.NodeID `json:"from"`
	To   cluster.NodeID `json:"to"`
	speedtest.LinkSpeed
}

// A Throughput is the median rate of large files through one node, in 10^6 bytes per second.
type Throughput struct {
	Write float64 `json:"write_megabytes_per_second"`
	Read  float64 `json:"read_megabytes_per_second"`
}

func newReport(s api.Status, class api.Class) *Report {
	r := &Report{Version: s.Version, Began: time.Now().UTC().Truncate(time.Second), Client: s.Cluster.Self}
	r.Class = fmt.Sprintf("consistency=%s copies=%d", class.Consistency, class.Copies)
	if class.Code != "" && class.Code != "none" {
		r.Class += " ec=" + class.Code
	}
	for _, member := range s.Cluster.Nodes {
		if member.State == "removed" {
			continue
		}
		n := Node{Name: member.ID, Roles: member.Roles}
		for _, store := range s.Cluster.Stores {
			if store.Node == member.ID && store.State != "removed" {
				n.Disks = append(n.Disks, Disk{Path: store.Path, Class: store.Disk, Capacity: store.Capacity})
			}
		}
		r.Nodes = append(r.Nodes, n)
	}
	return r
}

func (r *Report) node(name cluster.NodeID) *Node {
	return &r.Nodes[slices.IndexFunc(r.Nodes, func(n Node) bool { return n.Name == name })]
}

func (n *Node) setHost(h monitor.Host) {
	n.CPUs, n.Memory, n.Kernel, n.MTU, n.RoundTrip = h.CPUs, h.Memory, h.Kernel, h.MTU, h.RoundTrip
}

func (n *Node) setFindings(found []monitor.Finding) {
	var all []doctor.Finding
	for _, f := range found {
		all = append(all, doctor.Finding{Check: f.Check, Severity: doctor.Severity(f.Severity), Message: f.Message, Remedy: f.Remedy})
	}
	n.Findings = withoutPrivateText(all)
}

func (n *Node) warn(check, message, remedy string) {
	n.Findings = append(n.Findings, doctor.Finding{Check: check, Severity: doctor.Warning, Message: message, Remedy: remedy})
}

// addDoctor adds the findings of this machine's doctor. Its disks appear with its node instead.
func (r *Report) addDoctor(d doctor.Report) {
	ofDisk := func(f doctor.Finding) bool { return f.Check == "disks" || f.Check == "sync" }
	r.Findings = withoutPrivateText(slices.DeleteFunc(d.Findings, ofDisk))
}

// publicChecks are the checks whose messages describe only hardware. The others can quote the
// configuration, export rules, or an error of a hook or a bucket.
var publicChecks = []string{"disks", "sync", "clocks", "mtu", "ports", "limits", "versions"}

// Passed is the whole message of a check that found nothing wrong, and whose text the report omits.
const Passed = "passed"

// withoutPrivateText replaces the findings of the other checks with one for each check and severity.
// A check counts as passed only if it has neither a warning nor an error.
func withoutPrivateText(all []doctor.Finding) (shown []doctor.Finding) {
	var kinds []doctor.Finding // without text, in the order of their first finding
	counts := map[doctor.Finding]int{}
	for _, f := range all {
		if slices.Contains(publicChecks, f.Check) {
			shown = append(shown, f)
			continue
		}
		kind := doctor.Finding{Check: f.Check, Severity: f.Severity}
		if counts[kind] == 0 {
			kinds = append(kinds, kind)
		}
		counts[kind]++
	}
	for _, kind := range kinds {
		warnings := counts[doctor.Finding{Check: kind.Check, Severity: doctor.Warning}]
		errs := counts[doctor.Finding{Check: kind.Check, Severity: doctor.Error}]
		switch {
		case kind.Severity != doctor.OK:
			found := english.Plural(counts[kind], string(kind.Severity), "")
			kind.Message = fmt.Sprintf("`hawser doctor` shows %s about %s, whose text can be private", found, subjectOf(kind.Check))
		case warnings+errs > 0:
			continue
		default:
			kind.Message = Passed
		}
		shown = append(shown, kind)
	}
	return shown
}

// subjectOf says what a check of doctor examines.
func subjectOf(check string) string {
	switch check {
	case "config":
		return "the configuration"
	case "cluster":
		return "the cluster's health"
	case "security":
		return "who can reach the data or administer the cluster"
	case "server":
		return "the server's process"
	}
	return check
}

// judge sets the status. No speed counts by itself, because only the site knows what to expect.
func (r *Report) judge() {
	all := slices.Clone(r.Findings)
	for _, n := range r.Nodes {
		all = append(all, n.Findings...)
	}
	has := func(s doctor.Severity) bool {
		return slices.ContainsFunc(all, func(f doctor.Finding) bool { return f.Severity == s })
	}
	switch {
	case len(r.Errors) > 0 || has(doctor.Error):
		r.Status = doctor.Error
	case has(doctor.Warning):
		r.Status = doctor.Warning
	default:
		r.Status = doctor.OK
	}
}
