package cli

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit/accesslog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
)

// incompleteAudit answers with a record of the request's path and user, and with everything that a search can lack.
type incompleteAudit struct{}

func (incompleteAudit) FileAudit(_ context.Context, req api.FileAuditRequest) (monitor.FileAudit, error) {
	at := time.Date(2026, 1, 31, 14, 0, 0, 5, time.UTC)
	page := accesslog.Page{ContinueUntil: at, Begins: map[cluster.NodeID]time.Time{"n2": at}, Records: []accesslog.Record{
		{Time: req.Since, Node: "n1", UID: req.UID, Principal: "eve\n@LAB", Op: "rename", Result: "ok", Path: req.Path, From: "/main/a from b"},
		{Time: at, Node: "n1", Op: accesslog.OpGap, Lost: 7, Since: at, Error: "disk full"},
		{Time: at, Node: "n1", Op: accesslog.OpGap, Since: at, Error: "crash"},
	}}
	page.Unplaced, page.Notices = 4, []string{"node n4 was removed"}
	return monitor.FileAudit{Page: page, Missing: []monitor.Missing{{Node: "n3", Error: "refused"}}}, nil
}

// TestAuditFiles checks that a search prints names as text, says what it lacks, and fails if a node has
// not answered. Its arguments must be refused without --files, because they would have no effect.
func TestAuditFiles(t *testing.T) {
	socket := serveAdmin(t, incompleteAudit{})
	out, notes, err := run("audit", "--files", "/main/\x1b\n", "--user", "1001", "--since", "2026-01-30T00:00:00Z", "--socket", socket)
	if err == nil || !strings.Contains(err.Error(), "node n3") {
		t.Errorf("got the error %v, want one that names n3", err)
	}
	for _, want := range []string{
		"2026-01-30T00:00:00Z", `1001 eve\u000a@LAB`, `"/main/\x1b\n" from "/main/a from b"`, "7 records lost",
		"--until 2026-01-31T14:00:00.000000005Z", "node n2 has deleted", "records may be missing", "4 more records", "node n4 was removed",
	} {
		if !strings.Contains(out+notes, want) {
			t.Errorf("the output lacks %s:\n%s%s", want, out, notes)
		}
	}
	for _, arg := range []string{"/main", "--user=0", "--since=1h", "--server=https://127.0.0.1:1"} {
		if _, _, err := run("audit", arg); err == nil || !strings.Contains(err.Error(), "needs --files") {
			t.Errorf("audit %s: %v", arg, err)
		}
	}
}
