package cli

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

func TestRollbackNeedsConsent(t *testing.T) {
	var ran atomic.Bool
	socket := filepath.Join(t.TempDir(), "s")
	server, err := api.Listen(socket, &api.Endpoints{
		TreeVolumes: noJunctions{}.TreeVolumes,
		PreviewRollback: func(context.Context, api.RollbackRequest) (api.Rollback, error) {
			return api.Rollback{Removed: 1, Losses: []api.FilePath{api.NewFilePath("/main/new")}}, nil
		},
		RollBack: func(_ context.Context, _ api.RollbackRequest, report func(api.RollbackProgress)) (api.Rollback, error) {
			ran.Store(true)
			report(api.RollbackProgress{Undo: "saved"})
			return api.Rollback{}, errors.New("lost the quorum")
		},
	}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	for _, x := range []struct {
		flags, typed string // nothing is typed in a script
		ran          bool
		fails        string
	}{
		{fails: "needs --yes"},
		{flags: "--dry-run --yes"},
		{typed: "\n", fails: "not confirmed"},
		{typed: "y\n", ran: true, fails: "roll back to snapshot saved"},
		{flags: "--yes", ran: true, fails: "roll back to snapshot saved"},
	} {
		var shown strings.Builder
		cmd := withSocket(snapshotRollback())
		cmd.SetArgs(append([]string{"/main", "s", "--socket", socket}, strings.Fields(x.flags)...))
		cmd.SetIn(strings.NewReader("y\n"))
		cmd.SetOut(&shown)
		cmd.SetErr(&shown)
		if x.typed != "" {
			terminal := terminalWith(t, x.typed)
			cmd.SetIn(terminal)
			cmd.SetErr(terminal)
		}
		err := cmd.ExecuteContext(t.Context())
		if ran.Swap(false) != x.ran || (err == nil) != (x.fails == "") || err != nil && !strings.Contains(err.Error(), x.fails) {
			t.Errorf("%+v: got %v", x, err)
		}
		if x.typed == "" && !strings.Contains(shown.String(), "discards /main/new") {
			t.Errorf("%+v: the script was shown %q", x, &shown)
		}
	}
}
