package apply_test

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/apply"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/node"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/nodetest"
	"github.com/hawserfs/hawser/conf"
)

const pooledFile = `
pools: [{name: b, dns: b.example.com.}]
volumes: [{name: laion, pool: b}, {name: inner, pool: default}]
junctions:
  - {path: /main/sets/laion/inner, volume: inner}
  - {path: /main/sets/laion, volume: laion}
directories:
  - {path: /main/sets, mode: "0775"}
  - {path: /main/sets/laion, mode: "0750"}
classes: [{path: /main/sets/laion/raw, consistency: relaxed}]
quotas:
  - {path: /main/sets, each_child: true, files: 100}
  - {path: /main/sets/laion/inner/x, size: 1GiB}
exports: [{path: /main/sets/laion/raw, clients: ["192.0.2.0/24(ro)"]}]
`

// startPools starts a node in the default pool and one in pool b.
func startPools(t *testing.T) testCluster {
	var configs []conf.Config
	for _, x := range [][2]string{{"n1", ""}, {"n2", "b"}} {
		c := nodetest.Config(t, x[0], t.TempDir())
		c.Node.Roles, c.Node.Pool, c.Listen.NFS = []string{"meta", "data"}, x[1], nil
		check(t, c.CheckFolders())
		nodetest.Start(t, node.Start, c)
		configs = append(configs, c)
	}
	nodetest.Form(t, api.InitRequest{Name: "test"}, configs...)
	return testCluster{api.Dial(configs[0].Listen.Admin), t}
}

func TestPoolsAndJunctions(t *testing.T) {
	c := startPools(t)
	c.apply(pooledFile)
	dump := c.dump()
	c.wantNoDiff(dump)
	for _, want := range []string{"dns: b.example.com", "name: laion\n    pool: b", "path: /main/sets/laion/inner\n    volume: inner", "path: /inner/x", "path: /main/sets/laion/raw"} {
		if !strings.Contains(dump, want) {
			t.Errorf("the dump lacks %q:\n%s", want, dump)
		}
	}
	if d, err := c.Directory(t.Context(), "/laion"); err != nil || d.Mode != 0o750 {
		t.Errorf("the root of the junction's volume: got %+v, %v", d, err)
	}
	for file, want := range map[string]string{
		"pools: [{name: c}]":                                               `there is no pool "c"`,
		"pools: [{name: b, dns: 'a b'}]":                                   `dns is "a b"`,
		"volumes: [{name: new, pool: c}]":                                  `there is no pool "c"`,
		"volumes: [{name: laion, pool: default}]":                          "hawser volume move laion --pool default",
		"junctions: [{path: /main/a}]":                                     `missing key "volume"`,
		"junctions: [{path: /main/a, volume: other}]":                      `no volume "other"`,
		"junctions: [{path: /main/a, volume: laion}]":                      "already placed on /main/sets/laion",
		"junctions: [{path: /main/sets/laion, volume: inner}]":             "hawser junction remove",
		"junctions: [{path: /inner/a, volume: main}]":                      "would contain itself",
		"volumes: [{name: n}]\njunctions: [{path: /main, volume: n}]":      "within a volume",
		"volumes: [{name: n}]\njunctions: [{path: /main/sets, volume: n}]": "not empty",
		"quotas: [{path: /laion/raw}, {path: /main/sets/laion/raw}]":       "also declared",
	} {
		if _, err := apply.NewPlan(t.Context(), c.Client, "f", strings.NewReader(file)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", file, err, want)
		}
	}
}
