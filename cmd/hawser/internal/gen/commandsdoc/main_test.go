package main

import (
	"os"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli"
)

// TestPageIsCurrent checks that docs/commands.md lists the commands and flags that the program has now.
func TestPageIsCurrent(t *testing.T) {
	got, err := os.ReadFile("../../../../../docs/commands.md")
	if err != nil || string(got) != page(cli.Root("")) {
		t.Errorf("docs/commands.md is not current (%v): run go generate ./cmd/hawser/internal/gen/commandsdoc", err)
	}
}
