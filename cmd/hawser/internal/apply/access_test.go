package apply_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/apply"
)

const outerExport = `{path: /main, clients: ["192.0.2.0/24(rw)"]}`

// withJunctions returns a cluster that exports /main, and has the inheriting volumes used and unused in it. Only unused is empty.
func withJunctions(t *testing.T) testCluster {
	c := startCluster(t)
	c.apply(`{volumes: [{name: used}, {name: unused}, {name: apart}], directories: [{path: /used/d/e}, {path: /apart/d}],
		junctions: [{path: /main/used, volume: used}, {path: /main/unused, volume: unused}], exports: [` + outerExport + `]}`)
	return c
}

func (c testCluster) changeExport(action api.ExportAction, path string, clients ...string) {
	c.t.Helper()
	_, err := c.ChangeExports(c.t.Context(), api.ExportRequest{Action: action, Exports: []api.Export{{Path: path, Clients: clients}}})
	check(c.t, err)
}

// wantInherits checks whether a client of /main can use a volume, and that a dump describes the cluster.
func (c testCluster) wantInherits(after, volume string, want bool) {
	c.t.Helper()
	decisions, err := c.CheckExport(c.t.Context(), "192.0.2.1", "/"+volume)
	check(c.t, err)
	if decisions[0].Allowed != want {
		c.t.Fatalf("after %s, the clients of /main can use /%s: %t", after, volume, !want)
	}
	c.wantNoDiff(c.dump())
}

// TestInheritanceIsStored edits the exports of volumes in junctions. Only an explicit choice may let a volume inherit
// again, and adding a client must not take a volume's files away from the others.
func TestInheritanceIsStored(t *testing.T) {
	c := withJunctions(t)
	c.changeExport(api.ExportAdd, "/unused", "198.51.100.1")
	c.wantInherits("the first export of an empty volume", "unused", false)
	c.changeExport(api.ExportRemove, "/unused")
	c.wantInherits("the removal of its only export", "unused", false)
	c.changeExport(api.ExportAdd, "/used", "198.51.100.1")
	c.wantInherits("a further client", "used", true)
	c.wantInherits("a change of another volume", "unused", false)
	dump := c.dump()

	c.changeExport(api.ExportSet, "/used", "198.51.100.1")
	c.wantInherits("setting its clients", "used", false)
	_, err := c.ChangeExports(t.Context(), api.ExportRequest{Action: api.ExportAdd, Exports: []api.Export{}, Inherit: map[string]bool{"unused": true}})
	check(t, err)
	c.wantInherits("the explicit choice", "unused", true)

	for _, restored := range []testCluster{c, startCluster(t)} {
		check(t, restored.plan(dump).Run(t.Context(), apply.Options{AllowRisk: true, RemoveExports: true}))
		restored.wantInherits("applying the dump", "used", true)
		restored.wantInherits("applying the dump", "unused", false)
	}
}

// TestConsentToChangesOfAccess checks which files need which flag.
func TestConsentToChangesOfAccess(t *testing.T) {
	c := withJunctions(t)
	c.changeExport(api.ExportAdd, "/used/d", "192.0.2.7(ro)", "198.51.100.0/24(ro,rdma)")
	_, err := c.ChangeExports(t.Context(), api.ExportRequest{Action: api.ExportAdd, Exports: []api.Export{}, Inherit: map[string]bool{"used": true}})
	check(t, err)
	const inner = `{path: /used/d, clients: ["192.0.2.7(ro)", "198.51.100.0/24(ro,rdma)"]}`
	edited := func(old, next string) string {
		return strings.Replace("exports: ["+outerExport+", "+inner+"]", old, next, 1)
	}
	for file, want := range map[string]error{
		edited("", ""):                                                  nil,
		edited("(rw)", "(ro)"):                                          nil,
		edited("ro,rdma", "ro,no_rdma"):                                 nil,
		edited(`(rw)"`, `(rw)", "192.0.2.9"`):                           nil,
		edited("(rw)", "(rw,no_root_squash)"):                           apply.ErrRisk,
		edited(`(rw)"`, `(rw)", "*(ro)"`):                               apply.ErrRisk,
		edited(`"192.0.2.7(ro)", `, ""):                                 apply.ErrRisk, // the host gets the rule of /main
		edited("ro,rdma", "ro"):                                         apply.ErrUnlistedExports,
		edited(`, "198.51.100.0/24(ro,rdma)"`, ""):                      apply.ErrUnlistedExports,
		edited("[", `[{path: /unused, clients: ["*(rw)"]}, `):           nil,
		edited("[", `[{path: /apart, clients: ["*(ro)"]}, `):            apply.ErrRisk,
		edited("[", `[{path: /, clients: ["*(ro)"]}, `):                 apply.ErrRisk,
		"junctions: [{path: /main/apart, volume: apart}]":               apply.ErrRisk,
		"junctions: [{path: /main/used, volume: used, inherit: false}]": nil,
	} {
		if err := c.plan(file).Run(t.Context(), apply.Options{DryRun: true}); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", file, err, want)
		}
	}

	c.changeExport(api.ExportRemove, "/used/d")
	firstExport := "exports: [" + outerExport + `, {path: /used, clients: ["192.0.2.7(ro)"]}]`
	if err := c.plan(firstExport).Run(t.Context(), apply.Options{}); !errors.Is(err, apply.ErrUnlistedExports) {
		t.Errorf("a first export that shuts out the clients of /main: %v", err)
	}
	c.apply(firstExport)
	c.wantInherits("its first export", "used", false)
	c.apply("exports: [" + outerExport + "]")
	c.wantInherits("the removal of that export", "used", false)
	if err := c.plan("junctions: [{path: /main/used, volume: used, inherit: true}]").Run(t.Context(), apply.Options{}); !errors.Is(err, apply.ErrRisk) {
		t.Errorf("inheriting again: %v", err)
	}
}
