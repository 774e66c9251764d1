package apply_test

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/apply"
)

// FuzzPlan plans a cluster file against a mock in which every directory but /new exists, so that no input makes a server look up or dial anything.
// A refusal must name the file.
func FuzzPlan(f *testing.F) {
	example, err := os.ReadFile("../../../../conf/cluster.example.yaml")
	if err != nil {
		f.Fatal(err)
	}
	f.Add(string(example))
	f.Add("quotas: [{path: &a /main, each_user: true, files: 1, grace: 90m}]\nclasses: [{path: *a, ec: 4+2}]")
	f.Add("exports: [{path: !!binary L21haW4v6Q==, clients: '*'}]\nlifecycle: [{path: /main/*, match: a, keep: 1}]")
	f.Add("volumes: &a [*a]")
	socket := filepath.Join(f.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		f.Fatal(err)
	}
	replies := map[string]string{
		"/v1/upgrade": fmt.Sprintf(`{"level":%d}`, cluster.NewestLevel), "/v1/volumes": `[{"name":"main"}]`, "/v1/directory": `{}`,
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		reply, ok := replies[r.URL.Path]
		if !ok || r.URL.Query().Get("path") == "/new" {
			reply = "null"
		}
		fmt.Fprintln(w, reply)
	})}
	go server.Serve(l)
	defer server.Close()
	client := api.Dial(socket)
	if p, err := apply.NewPlan(f.Context(), client, "file", strings.NewReader("volumes: [{name: new}]")); err != nil || len(p.Changes) == 0 {
		f.Fatalf("the mock does not support a plan: %v", err)
	}
	f.Fuzz(func(t *testing.T, file string) {
		if _, err := apply.NewPlan(t.Context(), client, "file", strings.NewReader(file)); err != nil && !strings.HasPrefix(err.Error(), "file:") {
			t.Errorf("got %v", err)
		}
	})
}
