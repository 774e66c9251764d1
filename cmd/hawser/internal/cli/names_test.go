package cli

import (
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/logging"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// forgingName tries to begin a line and a column, and to control the terminal. shownName is how it must begin in text.
const (
	forgingName = "a\nFORGED\tb\x1b[2J\x9b"
	shownName   = `a\nFORGED\tb\x1b[2J`
)

// noNames lists the commands, and the groups of them, that print no name that a user of the cluster can choose.
const noNames = `address, backup cancel, backup promote, backup prune, bench, cert, clients, cluster confirm-time, cluster init, cluster join,
cluster recover, cluster restart, cluster secure, cluster status, cluster stop, cluster token, completion, config, conformance, csi,
data serve, dev, df, disk, export apply, help, key, locks break, node, pool, rebalance, remote, repair, safe-to-stop, server, snapshot cancel,
snapshot delete, snapshot schedule, support-bundle, token, upgrade, version, volume delete, volume list, volume move,
volume undelete`

// TestEveryCommandEscapesNames runs the commands on files whose names have a newline, control bytes and invalid UTF-8, and
// also with a path that is missing and with a file for a directory. Neither output nor error may have such a name raw.
func TestEveryCommandEscapesNames(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	root, dir := t.TempDir(), "/main/"+forgingName
	local, plan := filepath.Join(root, strings.ToValidUTF8(forgingName, "")), filepath.Join(root, "plan")
	err := errors.Join(os.MkdirAll(local+"/sub", 0o755), os.WriteFile(local+"/"+forgingName, []byte("data"), 0o644),
		os.WriteFile(plan, []byte(`quotas: [{path: "/main/x/a\nFORGED\tb\e[2J", each_child: true, files: 9}]`), 0o644))
	if err != nil {
		t.Fatal(err)
	}
	f := startForest(t, root, "a")
	try := func(command []string, dir, file string) (string, error) {
		paths := strings.NewReplacer("DIR", dir, "FILE", file, "LOCAL", local, "NEW", root+"/new"+forgingName, "PLAN", plan, "BACKUP", root+"/backup")
		var args []string
		for _, word := range command {
			args = append(args, paths.Replace(word))
		}
		if cmd, _, _ := Root("test").Find(args); cmd.Flag("socket") != nil {
			args = append(args, "--socket", f.configs[0].Listen.Admin)
		}
		out, notices, err := run(args...)
		text := out + notices
		if err != nil {
			text += err.Error()
		}
		wantNoRawName(t, command, text)
		return text, err
	}
	file := dir + "/" + forgingName
	for mark, command := range nameCommands(t) {
		if strings.Contains(strings.Join(command, " "), "DIR") && command[0] != "migrate" {
			_, _ = try(command, file, file)
		}
		if slices.Contains(command, "DIR") || slices.Contains(command, "FILE") {
			_, _ = try(command, "/none/"+forgingName, dir+"/none"+forgingName)
		}
		text, err := try(command, dir, file)
		wrongOutcome := mark != "?" && (err != nil) != (mark == "!")
		lacksName := (mark == "" || mark == "!") && !strings.Contains(text, shownName)
		if wrongOutcome || lacksName {
			t.Errorf("%s %s: failed=%v, with %q", mark, command, err != nil, text)
		}
	}

	f.stop[0]()
	to := filepath.Join(root, "rescue")
	out, notices, err := run("data", "export", "--to", to, "--data-dir", f.configs[0].Node.Data, "--disk", f.configs[0].Node.Disks[0],
		"--volume", "main", "--path", "/"+forgingName+"/none")
	text := fmt.Sprint(out, notices, err)
	wantNoRawName(t, []string{"data", "export"}, text)
	if !strings.Contains(text, shownName) {
		t.Errorf("data export: got %q", text)
	}
}

func wantNoRawName(t *testing.T, command []string, text string) {
	t.Helper()
	forges := strings.Contains(text, "\nFORGED") || strings.Contains(text, "FORGED\t")
	raw := forges || strings.Contains(text, "\x1b") || !utf8.ValidString(text)
	// The rules of exports keep the syntax of /etc/exports, so that `export apply` can read them.
	if raw || command[0] != "export" && strings.Contains(text, `\012`) {
		t.Errorf("%s shows a name raw, or with another escape: %q", command, text)
	}
}

// nameCommands yields the mark, if any, and the words of each command in testdata/names.txt.
func nameCommands(t *testing.T) iter.Seq2[string, []string] {
	script, err := os.ReadFile("testdata/names.txt")
	if err != nil {
		t.Fatal(err)
	}
	return func(yield func(string, []string) bool) {
		for line := range strings.Lines(string(script)) {
			mark, words := "", strings.Fields(line)
			if len(words[0]) == 1 {
				mark, words = words[0], words[1:]
			}
			if mark != "#" && !yield(mark, words) {
				return
			}
		}
	}
}

// TestNameScriptIsComplete checks that each command either runs in TestEveryCommandEscapesNames or is known to print no name.
func TestNameScriptIsComplete(t *testing.T) {
	root := Root("test")
	covered := map[string]bool{"hawser data export": true}
	for _, command := range nameCommands(t) {
		cmd, _, _ := root.Find(command)
		covered[cmd.CommandPath()] = true
	}
	walk(root, func(cmd *cobra.Command) {
		isGroup := cmd.HasSubCommands() && len(parameters(cmd)) == 0
		exempt := slices.ContainsFunc(strings.Split(noNames, ","), func(group string) bool {
			return strings.HasPrefix(cmd.CommandPath()+" ", "hawser "+strings.TrimSpace(group)+" ")
		})
		if !isGroup && !cmd.Hidden && !exempt && !covered[cmd.CommandPath()] {
			t.Errorf("add `%s` to testdata/names.txt, or to noNames", cmd.CommandPath())
		}
	})
}

// TestSystemErrorsForgeNoLine prints an error of this machine about a file with a newline in its name. The name must not begin a line.
func TestSystemErrorsForgeNoLine(t *testing.T) {
	_, _, err := run("dataset", "pack", filepath.Join(t.TempDir(), forgingName), t.TempDir())
	if err == nil {
		t.Fatal("a missing source was packed")
	}
	var out strings.Builder
	logging.PrintError(&out, err)
	if text := out.String(); !strings.Contains(text, "FORGED") || strings.Contains(text, "\nFORGED") || strings.Contains(text, "\x1b") {
		t.Errorf("got %q", text)
	}
}
