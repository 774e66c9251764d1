package main

import (
	"io/fs"
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/hawserfs/hawser/internal/problem"
)

// TestPageIsCurrent checks that the manual has the runbook of every kind, and that docs/health.md lists the kinds as they are now.
func TestPageIsCurrent(t *testing.T) {
	manual := os.DirFS("../../../../../docs")
	want, err := page(manual, problem.Descriptions())
	if err != nil {
		t.Fatal(err)
	}
	got, err := fs.ReadFile(manual, "health.md")
	if err != nil || string(got) != want {
		t.Errorf("docs/health.md is not current (%v): run go generate ./cmd/hawser/internal/gen/healthdoc", err)
	}
}

// TestRunbookMustBeAHeading generates the page for a manual with one section. A link to that section must get
// its title, and a link to the beginning of the title, or to another page, must fail.
func TestRunbookMustBeAHeading(t *testing.T) {
	manual := fstest.MapFS{"a.md": {Data: []byte("# A\n\n## The node's RDMA port\n")}}
	text, err := page(manual, []problem.Description{{Runbook: "a.md#the-nodes-rdma-port"}})
	if err != nil || !strings.HasSuffix(text, "See [The node's RDMA port](a.md#the-nodes-rdma-port).\n") {
		t.Errorf("got %q, %v", text, err)
	}
	for _, link := range []string{"a.md#the-nodes", "b.md#the-nodes-rdma-port"} {
		_, err := page(manual, []problem.Description{{Runbook: link}})
		if err == nil {
			t.Errorf("the link %s was accepted", link)
		}
	}
}
