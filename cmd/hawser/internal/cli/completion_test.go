package cli

import (
	"context"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A nameServer has names to complete, and some that a shell or a terminal would interpret.
type nameServer struct{}

func (nameServer) Volumes(context.Context) ([]api.Volume, error) {
	return []api.Volume{{Name: "main", State: "live"}, {Name: "data", State: "live"}, {Name: "old", State: "deleted"}, {Name: forgingName, State: "live"}}, nil
}

func (nameServer) Status(context.Context) (api.Status, error) {
	return api.Status{Cluster: member.Status{Nodes: []member.NodeStatus{
		{ID: "n1", State: "up", Rack: "r1"},
		{ID: "n2", State: "down", Rack: "$(reboot)", Pool: "b"},
		{ID: "n3", State: "removed", Rack: "r3"},
		{ID: "x4", State: "up", Rack: "r1"},
	}}}, nil
}

// A silentServer never answers.
type silentServer struct{}

func (silentServer) Volumes(ctx context.Context) ([]api.Volume, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// wantCompletion checks the words that the shell gets for the end of a line, and cobra's directive after them.
func wantCompletion(t *testing.T, socket, line, want string) {
	t.Helper()
	t.Setenv("HAWSER_LISTEN_ADMIN", socket)
	out, messages, err := run(append([]string{cobra.ShellCompNoDescRequestCmd}, strings.Split(line, " ")...)...)
	if got := strings.Join(strings.Fields(out), " "); err != nil || got != want {
		t.Errorf("%q: got %q and %v, want %q", line, got, err, want)
	}
	if !strings.HasPrefix(messages, "Completion ended") {
		t.Errorf("%q printed %q", line, messages)
	}
}

func setCompletionTimeout(t *testing.T, d time.Duration) {
	old := completionTimeout
	completionTimeout = d
	t.Cleanup(func() { completionTimeout = old })
}

func TestCompletion(t *testing.T) {
	setCompletionTimeout(t, testtier.Guard)
	socket := serveAdmin(t, nameServer{})
	for line, want := range map[string]string{
		"volume show ":                       "data main :4",
		"volume show main ":                  ":4",
		"volume create ":                     ":4",
		"volume undelete ":                   "old :4",
		"volume move ":                       "cancel data main :4",
		"snapshot create /m":                 "/main :4",
		"quota set /":                        "/data /main :2",
		"node drain ":                        "n1 n2 x4 :4",
		"address move 10.0.0.50 n":           "n1 n2 :4",
		"dataset warm /main --node x4,n":     "x4,n1 x4,n2 :4",
		"safe-to-stop --rack ":               "r1 :4",
		"volume create v --pool ":            "b default :4",
		"status -o ":                         "json text :4",
		"node drain n1 --output=j":           "json :4",
		"events --kind fail":                 "failover :4",
		"volume create v --consistency ":     "relaxed strict :4",
		"class set /main co":                 "consistency= copies= :6",
		"cluster init copies=2 consistency=": "consistency=relaxed consistency=strict :4",
		"data export --disk ":                ":0",
		"token create t --role a":            "admin :4",
		"remote set lake --role a":           ":0",
		"key generate ":                      ":0",
	} {
		wantCompletion(t, socket, line, want)
	}
}

// TestCompletionWithoutServer checks that a missing or silent server costs only its names.
func TestCompletionWithoutServer(t *testing.T) {
	setCompletionTimeout(t, 10*time.Millisecond)
	for _, socket := range []string{filepath.Join(t.TempDir(), "none"), serveAdmin(t, silentServer{})} {
		wantCompletion(t, socket, "volume show ", ":4")
		wantCompletion(t, socket, "volume show main -o j", "json :4")
		wantCompletion(t, socket, "volume show --config /none/hawser.yaml ", ":4")
	}
}

// TestCompletersFitTheCommands checks that each key of completers names a flag or a parameter, and that the offered classes are valid.
func TestCompletersFitTheCommands(t *testing.T) {
	known := map[string]bool{}
	walk(Root("test"), func(cmd *cobra.Command) {
		words := parameters(cmd)
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) { words = append(words, "--"+f.Name) })
		for _, word := range words {
			word = strings.Trim(word, "[.]")
			for c := cmd; c != nil; c = c.Parent() {
				known[strings.TrimSpace(subcommandOf(c)+" "+word)] = true
			}
		}
	})
	for key := range completers {
		if !known[key] {
			t.Errorf("no command has %q", key)
		}
	}
	for _, k := range classKeys {
		if _, err := parseClass("", withPrefix(k.key+"=", strings.Fields(k.values))); err != nil {
			t.Error(err)
		}
	}
}
