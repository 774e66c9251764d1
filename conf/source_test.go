package conf

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestLayers(t *testing.T) {
	file := filepath.Join(t.TempDir(), "hawser.yaml")
	if err := os.WriteFile(file, []byte("node:\n  name: 010\n  rack: file\nlog: {level: warn}\ncache: {data: 1GiB}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("HAWSER_NODE_NAME", "")
	t.Setenv("HAWSER_NODE_RACK", "env")
	t.Setenv("HAWSER_LOG_LEVEL", "error")
	c, sources, err := LoadWith(file, []string{"node.rack=first", "node.rack=1.10", "node.roles=meta, data"})
	if err != nil {
		t.Fatal(err)
	}
	if c.Node.Name != "010" || c.Node.Rack != "1.10" || c.Log.Level != "error" || len(c.Node.Roles) != 2 || c.Cache.Data != 1<<30 {
		t.Errorf("got %+v, %+v", c.Node, c.Log)
	}
	for path, want := range map[string]string{
		"node.name": file + ":2", "node.rack": "--set", "log.level": "environment variable HAWSER_LOG_LEVEL", "cache.data": file + ":5", "cache.disk_size": DefaultSource,
	} {
		if sources[path] != want {
			t.Errorf("%s comes from %q, want %q", path, sources[path], want)
		}
	}
}

func TestBadOverrides(t *testing.T) {
	for arg, want := range map[string]string{
		"cache.data":      "write KEY=VALUE",
		"cache.dta=1GiB":  "did you mean cache.data?",
		"cache=1GiB":      "unknown setting",
		"cache.data=lots": "--set: cache.data",
	} {
		if _, _, err := LoadWith("", []string{arg}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", arg, err, want)
		}
	}
}
