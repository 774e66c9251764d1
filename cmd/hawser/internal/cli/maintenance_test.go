package cli

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// processIDs returns the id of each node's server process.
func (d *drill) processIDs() (ids []string) {
	list, err := api.Dial(d.nodes[0].conf.Listen.Admin).Processes(d.Context())
	d.must(err)
	for _, p := range list {
		ids = append(ids, p.ID)
	}
	return ids
}

// TestPlannedOutages takes server processes through a maintenance, a rolling restart and a power-down.
func TestPlannedOutages(t *testing.T) {
	d := newDrill(t, nil)
	d.form(3)
	n1, n2, n3 := d.nodes[0], d.nodes[1], d.nodes[2]

	d.await(n1, "n2 is in maintenance until", "node", "maintenance", "n2", "--for", "1h")
	d.awaitRefusal(n1, "[n2] count as stopped", "node", "maintenance", "n3", "--for", "1h")
	d.awaitRefusal(n1, "WARNING: node n2 is in maintenance", "health")
	d.awaitRefusal(n1, "no node was restarted", "cluster", "restart", "--timeout", "1s")
	d.exec(n3, "node", "maintenance", "cancel", "n2")

	before := d.processIDs()
	d.must(os.WriteFile(n3.Config(), []byte("repair: {after: soon}\n"), 0o600))
	d.awaitRefusal(n1, "node n3: its server would not start again", "cluster", "restart")
	if after := d.processIDs(); fmt.Sprint(after) != fmt.Sprint(before) {
		t.Fatalf("a node has restarted although the configuration of n3 is wrong: %v, then %v", before, after)
	}
	d.configure(n3)
	d.exec(n1, "cluster", "restart")
	for i, id := range d.processIDs() {
		if id == "" || id == before[i] || d.nodes[i].Exited() {
			t.Errorf("node %d has not replaced its process", i+1)
		}
	}
	d.await(n2, "No node was left", "cluster", "restart", "--resume")

	d.exec(n2, "cluster", "stop")
	for i, n := range d.nodes {
		d.until("the server exits", func() (string, bool) { return "it runs", n.Exited() })
		if status := n.Cmd.ProcessState.ExitCode(); status != int(poweredDown) {
			t.Errorf("node %d has exited with status %d", i+1, status)
		}
	}
	d.start(n3, n1)
	d.awaitStatus(n1, "the cluster was powered down")
	d.start(n2)
	d.awaitWell(d.nodes...)
	d.wantFile(n2, "main")
	d.await(n2, "cluster stop", "audit")
}

// TestResumeAfterMissedNode begins a restart while a node does not answer, so that this node never learns that
// its restart is due. Resuming from a third node must restart every node, and resuming again must restart none.
func TestResumeAfterMissedNode(t *testing.T) {
	d := newDrill(t, nil)
	d.form(3)
	n1, n2, n3 := d.nodes[0], d.nodes[1], d.nodes[2]
	d.stop(n2)
	d.awaitRefusal(n1, "no node was restarted", "cluster", "restart", "--timeout", "1s")
	d.start(n2)
	d.awaitWell(d.nodes...)

	before := d.processIDs()
	d.exec(n3, "cluster", "restart", "--resume")
	for i, id := range d.processIDs() {
		if id == "" || id == before[i] {
			t.Errorf("node %d has not replaced its process", i+1)
		}
	}
	d.wantOutput(d.exec(n1, "cluster", "restart", "--resume"), "No node was left")
}

// TestRestartCuresNode starts a server with a certificate that does not exist. A restart must be refused
// while the file names it, and afterwards must not wait for the problem that only the restart cures.
func TestRestartCuresNode(t *testing.T) {
	d := newDrill(t, nil)
	d.form(1)
	n := d.nodes[0]
	n.conf.NFS.TLSCert, n.conf.NFS.TLSKey = "/absent/nfs.crt", "/absent/nfs.key"
	d.configure(n)
	d.awaitRefusal(n, "failed to load nfs.tls_cert", "cluster", "restart", "--force")

	d.stop(n)
	d.start(n)
	d.awaitStatus(n, "does not serve NFS")
	n.conf.NFS.TLSCert, n.conf.NFS.TLSKey = "", ""
	d.configure(n)
	d.wantOutput(d.exec(n, "cluster", "restart", "--resume", "--force"), "Node n1 has restarted")
	d.awaitWell(n)
}

// TestUnitStaysPoweredDown checks that systemd does not start a server again after `hawser cluster stop`.
func TestUnitStaysPoweredDown(t *testing.T) {
	unit, err := os.ReadFile("../../../../conf/hawser.service")
	if want := fmt.Sprintf("\nRestartPreventExitStatus=%d\n", int(poweredDown)); err != nil || !strings.Contains(string(unit), want) {
		t.Errorf("the unit lacks %q (%v)", want, err)
	}
}

// TestCancelMaintenanceOfRack checks that the command ends the maintenance of the rack's members, and of no other node.
func TestCancelMaintenanceOfRack(t *testing.T) {
	site := &rackedSite{}
	socket := serveAdmin(t, site)
	if _, _, err := run("node", "maintenance", "cancel", "--rack", "c", "--socket", socket); err == nil {
		t.Error("an unknown rack was accepted")
	}
	if _, _, err := run("node", "maintenance", "cancel", "--rack", "a", "--socket", socket); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(site.ended); got != "[n1 n3]" {
		t.Errorf("the maintenance of %s has ended", got)
	}
}

type rackedSite struct{ ended []string }

func (*rackedSite) Status(context.Context) (api.Status, error) {
	nodes := []member.NodeStatus{{ID: "n1", Rack: "a"}, {ID: "n2", Rack: "b"}, {ID: "n3", Rack: "a"}, {ID: "n4", Rack: "a", State: "removed"}}
	return api.Status{Cluster: member.Status{Member: true, Nodes: nodes}}, nil
}

func (s *rackedSite) EndMaintenance(_ context.Context, node string) error {
	s.ended = append(s.ended, node)
	return nil
}
