package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/backend"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// terminalWith returns a pseudo-terminal on which a user has typed some text.
func terminalWith(t *testing.T, typed string) *os.File {
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	check(err)
	t.Cleanup(func() { master.Close() })
	check(unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0))
	n, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	check(err)
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	check(err)
	t.Cleanup(func() { terminal.Close() })
	_, err = master.WriteString(typed)
	check(err)
	return terminal
}

func TestAskBeforeLoss(t *testing.T) {
	for name, x := range map[string]struct {
		args, losses   []string
		typed          string // empty in a script
		ran, confirmed bool
	}{
		"script":          {losses: []string{"gone"}, ran: true},
		"script with yes": {args: []string{"--yes"}, losses: []string{"gone"}, ran: true, confirmed: true},
		"agreed":          {losses: []string{"gone"}, typed: "y\n", ran: true, confirmed: true},
		"declined":        {losses: []string{"gone"}, typed: "\n"},
		"harmless":        {typed: "n\n", ran: true},
	} {
		t.Run(name, func(t *testing.T) {
			var ran, confirmed bool
			var shown strings.Builder
			cmd := &cobra.Command{SilenceUsage: true, RunE: func(*cobra.Command, []string) error { ran = true; return nil }}
			askBeforeLoss(withSocket(cmd), &confirmed, func(context.Context, *call) []string { return x.losses })
			cmd.SetArgs(append([]string{"--socket", t.TempDir() + "/unused"}, x.args...))
			cmd.SetIn(strings.NewReader("y\n"))
			cmd.SetErr(&shown)
			if x.typed != "" {
				terminal := terminalWith(t, x.typed)
				cmd.SetIn(terminal)
				cmd.SetErr(terminal)
			}
			if err := cmd.ExecuteContext(t.Context()); (err == nil) != x.ran || ran != x.ran || confirmed != x.confirmed {
				t.Errorf("got %v, ran %t, confirmed %t", err, ran, confirmed)
			}
			if x.typed == "" && shown.String() != "warning: gone\n" {
				t.Errorf("the script was shown %q", &shown)
			}
		})
	}
}

// An exposer is a backend whose trees are all exposed to a lifecycle rule.
type exposer struct {
	path      string
	confirmed bool
}

func (*exposer) PreviewUnseal(context.Context, string) ([]api.Exposure, error) {
	return []api.Exposure{{Deleted: []string{"unseal"}}}, nil
}

func (*exposer) PreviewCancelImport(context.Context, string) ([]api.Exposure, error) {
	return []api.Exposure{{Deleted: []string{"cancel"}}}, nil
}

func (*exposer) PreviewPromote(context.Context, string) ([]api.Exposure, error) {
	return []api.Exposure{{Deleted: []string{"promote"}}}, nil
}

func (e *exposer) Unseal(_ context.Context, req api.UnsealRequest) (api.Dataset, error) {
	*e = exposer{req.Path, req.Confirmed}
	return api.Dataset{Path: req.Path, State: api.DatasetWritable}, nil
}

func (e *exposer) CancelImport(_ context.Context, req api.CancelImportRequest) (api.Dataset, error) {
	*e = exposer{req.Exact(), req.Confirmed}
	return api.Dataset{Path: req.Path, State: api.DatasetWritable}, nil
}

func (e *exposer) PromoteVolume(_ context.Context, req api.PromoteRequest) (api.BackupJob, error) {
	*e = exposer{req.Volume, req.Confirmed}
	return api.BackupJob{}, nil
}

func TestLiftingAProtectionShowsLosses(t *testing.T) {
	for _, command := range [][]string{{"dataset", "unseal"}, {"dataset", "cancel"}, {"backup", "promote", "--no-wait"}} {
		for _, yes := range []bool{false, true} {
			var e exposer
			_, shown, err := run(append(command, "/main", fmt.Sprint("--yes=", yes), "--socket", serveAdmin(t, &e))...)
			if err != nil || e != (exposer{"/main", yes}) {
				t.Errorf("%s --yes=%t: got %+v, %v", command, yes, e, err)
			}
			if !strings.Contains(shown, "then deletes "+command[1]) || strings.Contains(shown, "grace period") == yes {
				t.Errorf("%s --yes=%t: the script was shown %q", command, yes, shown)
			}
		}
	}
}

// TestYesDoesNotReleaseTheBrake sets a rule with --yes that deletes nearly all of a directory, and then
// sets it again. The entries must stay until `deletions confirm`, which must store the number that it prints.
func TestYesDoesNotReleaseTheBrake(t *testing.T) {
	t.Parallel()
	const entries = safety.BrakeFloor + 2
	dir := t.TempDir()
	for i := range entries {
		if err := os.WriteFile(fmt.Sprint(dir, "/step-", i), []byte("x"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	f := startForest(t, dir, "a")
	f.says("migrate " + dir + " /main/run")
	f.says("migrate forget /main/run")
	const rule = "lifecycle set /main/run --match step-* --keep 1 --settle 1s"
	f.awaits(rule+" --dry-run", fmt.Sprintf("to delete: %d of", entries-1))
	left := func() int { return len(strings.Fields(f.says("find /main/run --type f"))) }
	for range 2 {
		f.says(rule + " --yes")
		testtier.Eventually(t, "the pass is held, or deletes", func() bool {
			return left() < entries || strings.Contains(f.says("deletions list"), "waits for confirmation")
		})
		if n := left(); n != entries {
			t.Fatalf("%d of %d entries are left", n, entries)
		}
	}
	f.says("deletions pause /main/run") // so that the confirmation lasts
	f.says("deletions confirm /main/run", fmt.Sprintf("deletes %d of", entries-1))
	v, _, err := backend.Lookup(t.Context(), f.first.Member(), "/main")
	if err != nil {
		t.Fatal(err)
	}
	if stops := safety.Stops(v.View()); len(stops) != 1 || stops[0].Covered != entries-1 || stops[0].Title != "/run/step-*" {
		t.Errorf("the confirmation is stored as %+v", stops)
	}
	f.says("deletions resume /main/run")
	testtier.Eventually(t, "the pass deletes", func() bool { return left() < entries })
}

// TestYesConfirmsOnlyAGivenRetention lowers the retention of backups without a confirmation. A command
// with --yes must end the grace period only if it gives a retention, and must then count the backups.
func TestYesConfirmsOnlyAGivenRetention(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f := startForest(t, dir, "a")
	for _, create := range []string{"backup create /main " + dir + "/main", "backup create / " + dir + "/site"} {
		f.says(create)
		f.says(create+" --keep 1", "grace period")
		f.says(create+" --yes", "grace period")
		f.says(create+" --keep 1 --yes", "deletes 3 of the 3", "!grace period")
	}
}

// TestYesConfirmsOnlyAGivenSchedule does the same with the counts of scheduled snapshots.
func TestYesConfirmsOnlyAGivenSchedule(t *testing.T) {
	t.Parallel()
	f := startForest(t, t.TempDir(), "a")
	f.says("snapshot schedule /main --hourly 5")
	f.awaits("snapshot list", "hourly-")
	f.says("snapshot schedule /main --hourly 1", "grace period")
	f.says("snapshot schedule /main --junctions=false --yes", "grace period", "!existing ones")
	f.says("snapshot schedule /main --hourly 1 --yes", "delete 1 existing ones", "!grace period")
}

// An irreversible is a backend that counts the changes that cannot be undone.
type irreversible struct{ changes int }

func (*irreversible) Addresses(context.Context) ([]member.IdentityStatus, error) { return nil, nil }

func (*irreversible) UpgradeStatus(context.Context) (member.UpgradeStatus, error) {
	return member.UpgradeStatus{Level: 6, Target: 7}, nil
}

func (*irreversible) ExpiredBackups(context.Context, string, backup.Retention) ([]uint64, error) {
	return []uint64{1}, nil
}

func (b *irreversible) RemoveAddress(context.Context, api.AddressRequest) error {
	b.changes++
	return nil
}

func (b *irreversible) FinishUpgrade(context.Context) (s member.UpgradeStatus, _ error) {
	b.changes++
	return s, nil
}

func (b *irreversible) DeleteSnapshot(context.Context, api.SnapshotRequest) (s api.Snapshot, _ error) {
	b.changes++
	return s, nil
}

func (b *irreversible) PruneBackups(context.Context, api.BackupRequest) (j api.BackupJob, _ error) {
	b.changes++
	return j, nil
}

func (b *irreversible) RemoveDisk(context.Context, api.DiskRequest) (c api.Consequences, _ error) {
	b.changes++
	return c, nil
}

func (b *irreversible) RemoveNode(context.Context, api.NodeRequest) (c api.Consequences, _ error) {
	b.changes++
	return c, nil
}

// TestIrreversibleCommandsAsk checks that each runs on a terminal only with consent, and in a script without.
// Only a prune, whose arguments do not name what it deletes, needs consent there too.
func TestIrreversibleCommandsAsk(t *testing.T) {
	for _, line := range []string{
		"address remove 192.0.2.1", "upgrade finish", "snapshot delete /main monday", "backup prune /nas/main --keep 1",
		"disk remove 4 --force", "node remove n2 --force",
	} {
		for _, x := range []struct {
			flags, typed string // nothing is typed in a script
			changes      int
		}{{"", "n\n", 0}, {"", "y\n", 1}, {" --yes", "n\n", 1}, {"", "", 1}, {" --yes", "", 1}} {
			refused := strings.HasPrefix(line, "backup prune") && x.flags+x.typed == ""
			if refused {
				x.changes = 0
			}
			var b irreversible
			var shown strings.Builder
			cmd := Root("test")
			cmd.SetArgs(append(strings.Fields(line+x.flags), "--socket", serveAdmin(t, &b)))
			cmd.SetOut(io.Discard)
			cmd.SetIn(strings.NewReader("n\n"))
			cmd.SetErr(&shown)
			if x.typed != "" {
				terminal := terminalWith(t, x.typed)
				cmd.SetIn(terminal)
				cmd.SetErr(terminal)
			}
			if err := cmd.ExecuteContext(t.Context()); b.changes != x.changes || (err == nil) != (x.changes > 0) || (shown.Len() > 0) != refused {
				t.Errorf("%s%s, typed %q: got %d changes, %v, and the script was shown %q", line, x.flags, x.typed, b.changes, err, &shown)
			}
		}
	}
}

// An interruptingReader is a user who presses Ctrl-C at a prompt, and agrees only after the command has ended.
type interruptingReader struct {
	interrupt func()
	ended     <-chan struct{}
}

func (r interruptingReader) Read(p []byte) (int, error) {
	r.interrupt()
	select {
	case <-r.ended:
	case <-time.After(testtier.Guard):
	}
	return copy(p, "y\n"), nil
}

// TestInterruptEndsPrompt checks that both kinds of prompt take Ctrl-C for a refusal.
func TestInterruptEndsPrompt(t *testing.T) {
	for name, ask := range map[string]func(context.Context, io.Reader) error{
		"askToContinue": func(ctx context.Context, in io.Reader) error { return askToContinue(ctx, in, io.Discard) },
		"confirm":       func(ctx context.Context, in io.Reader) error { return confirm(ctx, io.Discard, in, "the volume", "y") },
	} {
		ctx, cancel := context.WithCancel(t.Context())
		if err := ask(ctx, interruptingReader{cancel, t.Context().Done()}); err == nil {
			t.Errorf("%s has waited for an answer after the interrupt", name)
		}
	}
}
