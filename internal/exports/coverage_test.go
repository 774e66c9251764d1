package exports

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// coverageAfter sets a table at each second from 1 on. Semicolons separate its exports. The volume inner is placed at /main/j.
func coverageAfter(t *testing.T, tables []string) *Coverage {
	volumeOf := func(name string) (cluster.VolumeID, bool) {
		id, ok := map[string]cluster.VolumeID{"main": 1, "inner": 2}[name]
		return id, ok
	}
	junctions := NewJunctions(1, []Junction{{Parent: 1, Target: 2, Path: "/j", Dirs: []Dir{{}}, Active: true}})
	c := NewCoverage(&Table{Junctions: junctions}, nil, volumeOf)
	for step, table := range tables {
		var list []Export
		for line := range strings.SplitSeq(table, ";") {
			fields := strings.Fields(line)
			e := Export{Path: fields[0]}
			for _, text := range fields[1:] {
				rule, err := ParseRule(text)
				if err != nil {
					t.Fatal(err)
				}
				e.Rules = append(e.Rules, rule)
			}
			list = append(list, e)
		}
		since := map[string]cluster.Time{}
		for i, at := range c.TimesAfter(list, cluster.Time(step+1)*cluster.Time(time.Second)) {
			if at != 0 {
				since[list[i].Path] = at
			}
		}
		c = NewCoverage(&Table{Exports: list, Junctions: junctions}, since, volumeOf)
	}
	return c
}

// TestCoverage changes the exports, and searches /main/j from the time of the first table on. The search must
// name each time and directory in which a request could go unrecorded, and nothing else.
func TestCoverage(t *testing.T) {
	const on, second, third = "/main *(audit=access)", "only since 1970-01-01T00:00:02Z", "only since 1970-01-01T00:00:03Z"
	for name, c := range map[string]struct{ tables, want []string }{
		"always on":          {tables: []string{on, "/main *(rw,audit=access) a(audit=access);/ *"}},
		"off for a while":    {tables: []string{on, "/main *", on, on}, want: []string{third}},
		"raised":             {tables: []string{"/main *(audit=changes)", on}, want: []string{second}},
		"lowered":            {tables: []string{on, "/main *(audit=changes)"}, want: []string{"reads and refusals"}},
		"off for one client": {tables: []string{on + " a", on}, want: []string{second}},
		"inherited":          {tables: []string{on, on + ";/inner/d a", on}},
		"moved inwards":      {tables: []string{on, "/inner *(audit=access)"}},
		"raised around it":   {tables: []string{on, on + ";/ *(audit=access)"}},
		"exempt":             {tables: []string{on + ";/inner/d a(audit=none);/main/jj a(audit=none)"}, want: []string{"all of /inner/d"}},
		"exempt above":       {tables: []string{"/ *(audit=access);/main *(audit=none);/inner *"}, want: []string{"all of /main/j"}},
		"exemption ended":    {tables: []string{on + ";/inner/d a(audit=none)", on + ";/inner/d a"}, want: []string{"/inner/d " + second}},
		"exemption removed":  {tables: []string{on + ";/inner/d a(audit=none)", on}, want: []string{second}},
		"wider outer export": {tables: []string{"/ 10.0.0.0/8;/main 10.0.0.0/24(audit=access)"}, want: []string{"every client"}},
		"wider inner export": {tables: []string{"/ 10.0.0.0/24;/main 10.0.0.0/8(audit=access)"}},
	} {
		if got := coverageAfter(t, c.tables).Lacks("/main/j", time.Unix(1, 0)); !slices.EqualFunc(got, c.want, strings.Contains) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
