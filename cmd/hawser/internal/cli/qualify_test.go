package cli

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/doctor"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/qualify"
)

// TestQualificationOnFullDisk checks that a report that cannot be written is an error in both formats.
func TestQualificationOnFullDisk(t *testing.T) {
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer full.Close()
	for _, format := range []string{"text", "json"} {
		var messages strings.Builder
		cmd := qualifyCommand()
		cmd.SetOut(full)
		cmd.SetErr(&messages)
		if err := cmd.Flags().Set("output", format); err != nil {
			t.Fatal(err)
		}
		err := printQualification(cmd, &qualify.Report{Status: doctor.OK})
		if !errors.Is(err, ExitStatus(2)) || !strings.Contains(messages.String(), "no space left") {
			t.Errorf("%s: got %v and %q, want exit status 2 and the reason", format, err, &messages)
		}
	}
}
