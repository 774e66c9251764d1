package node

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/offline"
	"github.com/hawserfs/hawser/nfsd/client"
)

// TestByteNames follows names that are not UTF-8 through NFS, the admin API and export.
func TestByteNames(t *testing.T) {
	t.Parallel()
	const dir = "/main/caf\xe9"
	name := strings.Repeat("\xff", 255)
	c := config(t, "n1")
	n := startSingle(t, c, api.Class{Copies: 1})
	n.use(func(c *client.Client) {
		fh, err := c.Walk(within(t), "/main")
		if err == nil {
			fh, err = c.Mkdir(within(t), fh, filepath.Base(dir), 0o755)
		}
		if err != nil {
			t.Fatal(err)
		}
		put(t, c, fh, name, []byte("data"))
	})
	if got, err := n.SetClass(within(t), api.Class{FilePath: api.NewFilePath(dir), Consistency: "relaxed", Convert: true}); err != nil || got.Exact() != dir {
		t.Errorf("SetClass: got path %q, %v", got.Path, err)
	}
	if got, err := n.Conversions(within(t)); err != nil || len(got) != 1 || got[0].Exact() != dir {
		t.Errorf("Conversions: got %#v, %v", got, err)
	}
	if _, err := n.Scrub(within(t), api.ScrubRequest{FilePath: new(api.NewFilePath(dir + "/" + name))}, func(api.ScrubEvent) {}); err != nil {
		t.Errorf("Scrub: %v", err)
	}
	f, err := n.File(within(t), dir, false)
	if err != nil || f.Exact() != dir {
		t.Errorf("File: got path %q, %v", f.Path, err)
	}
	if text, err := json.Marshal(f); err != nil || !strings.Contains(string(text), `"path_base64":"L21haW4vY2Fm6Q=="`) {
		t.Errorf("JSON: got %s, %v", text, err)
	}
	if _, err := n.File(within(t), "/main/caf\xe8", false); err == nil || !strings.Contains(err.Error(), `caf\xe8`) {
		t.Errorf("got %v, want an error that shows the byte", err)
	}
	n.stop()
	to := t.TempDir()
	exported(t, offline.ExportRequest{To: to, Data: []string{c.Node.Data}, Disks: c.Node.Disks})
	wantFile(t, filepath.Join(to, dir, name), []byte("data"))
}
