package cli

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// A requestLog is a backend that remembers its last request.
type requestLog struct{ last string }

func (l *requestLog) Rebalance(_ context.Context, r api.RebalanceRequest) ([]api.VolumeMoves, error) {
	l.last = fmt.Sprint("stop ", r.Stop)
	return nil, nil
}

func (l *requestLog) MoveVolume(_ context.Context, r api.MoveRequest) (api.VolumeMove, error) {
	l.last = fmt.Sprint(r.Volume, " cancel ", r.Cancel)
	return api.VolumeMove{}, nil
}

func (l *requestLog) RemoveTree(_ context.Context, r api.RemoveTreeRequest) (api.Removal, error) {
	if r.Keep != nil {
		l.last = fmt.Sprint("keep ", *r.Keep)
	}
	return api.Removal{}, nil
}

// TestSpellings checks the requests of the commands that stop a job or give a time to keep.
func TestSpellings(t *testing.T) {
	for line, want := range map[string]string{
		"rebalance cancel":         "stop true",
		"volume move cancel v":     "v cancel true",
		"rm /main/a --keep-for 2d": "keep 48h0m0s",
	} {
		var l requestLog
		if _, _, err := run(append(strings.Fields(line), "--socket", serveAdmin(t, &l))...); err != nil || l.last != want {
			t.Errorf("%s: sent %q, %v, want %q", line, l.last, err, want)
		}
	}
	wantUsageError(t, "hawser rm /main/a --keep-for 1h --keep-for 2h", "takes one value")
	wantUsageError(t, "hawser rm /main/a --keep-for 1h --now", "none of the others")
}

// TestHelpShowsOneSpelling checks that no flag in the help stops a job, and that those which
// once had two meanings now appear with one.
func TestHelpShowsOneSpelling(t *testing.T) {
	usedBy := map[string]string{"cancel": "none", "stop": "none", "every": "backup cluster", "data": "check", "keep": "backup cluster lifecycle"}
	walk(Root("test"), func(cmd *cobra.Command) {
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			topics, limited := usedBy[f.Name]
			if limited && !strings.Contains(topics, strings.Fields(cmd.CommandPath())[1]) {
				t.Errorf("the help of %s shows --%s", cmd.CommandPath(), f.Name)
			}
			if f.Hidden {
				t.Errorf("the help of %s hides --%s", cmd.CommandPath(), f.Name)
			}
		})
	})
}
