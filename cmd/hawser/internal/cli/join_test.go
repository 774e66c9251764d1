package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/pki"
)

func TestJoinErrorsHideToken(t *testing.T) {
	token := pki.Token{}.Encode()
	for args, want := range map[string]string{
		"TOKEN":                                  "ADDRESS is a token",
		"127.0.0.1 TOKEN":                        "unexpected argument",
		"127.0.0.1 --token TOKENx":               "malformed",
		"127.0.0.1 --token=":                     "malformed",
		"127.0.0.1 --token-file /dev/null":       "malformed",
		"127.0.0.1 --token-file TOKEN":           "no such file",
		"127.0.0.1 --token TOKEN --token-file x": "token-file",
	} {
		for _, command := range []string{"cluster join ", "node add "} {
			root := Root("test")
			root.SetArgs(append(strings.Fields(command+strings.ReplaceAll(args, "TOKEN", token)), "--socket", filepath.Join(t.TempDir(), "none")))
			if err := root.Execute(); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), token) {
				t.Errorf("%s%s: got %v, want %q and no token", command, args, err, want)
			}
		}
	}
}

// TestTokenFilesWithByteOrderMark expects each command to accept its token, and to fail only at a later step.
func TestTokenFilesWithByteOrderMark(t *testing.T) {
	dir := t.TempDir()
	file, missing := filepath.Join(dir, "token"), filepath.Join(dir, "none")
	for _, e := range []encoding.Encoding{unicode.UTF8BOM, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)} {
		for token, args := range map[string][]string{
			pki.Token{}.Encode():          {"cluster", "join", "127.0.0.1", "--token-file", file, "--socket", missing, "--timeout", "100ms"},
			api.APITokenPrefix + "secret": {"status", "--server", "https://127.0.0.1", "--server-token-file", file, "--server-ca", missing},
		} {
			text, err := e.NewEncoder().Bytes([]byte(token + "\r\n"))
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(file, text, 0o600); err != nil {
				t.Fatal(err)
			}
			if _, _, err := run(args...); err == nil || !strings.Contains(err.Error(), missing) {
				t.Errorf("%s with %v: got %v, want an error about %s", args[0], e, err, missing)
			}
		}
	}
}

func TestOpenClusterNotice(t *testing.T) {
	for mode, want := range map[string]bool{"off": true, "required": false} {
		var out strings.Builder
		st := api.Status{Cluster: member.Status{Member: true, PeerTLS: mode}}
		writeStatus(&out, st)
		if got := out.String(); strings.Contains(got, openClusterNotice) != want || !strings.Contains(got, "all is well") {
			t.Errorf("TLS %s: got\n%s", mode, got)
		}
		// Monitoring shows the first line, and the procedure of an upgrade waits for the exit status 0.
		printed, _, err := run("health", "--socket", serveAdmin(t, fixedStatus{&fake{}, st}))
		summary, _, _ := strings.Cut(printed, "\n")
		if err != nil || !strings.HasPrefix(summary, "OK: all is well") || strings.Contains(summary, "WARNING: this cluster is open") != want {
			t.Errorf("TLS %s: health says %q, with the error %v", mode, printed, err)
		}
	}
}
