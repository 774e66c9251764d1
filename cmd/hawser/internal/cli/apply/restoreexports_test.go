package apply_test

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/apply"
)

// TestRestoredExports checks that a rule that only an old cluster can have does not block the exports,
// and that a volume without its junction does not get the wider rights of the export of /.
func TestRestoredExports(t *testing.T) {
	c := startCluster(t)
	for _, test := range []struct{ dump, exports, notice string }{{
		dump: `
volumes: [{name: main}]
exports:
  - {path: /, clients: [10.0.0.1-9(rw)]}
  - {path: /main, clients: [10.0.0.5-10.0.0.9(rw), 192.0.2.1(ro)]}`,
		exports: "/main 192.0.2.1(ro)", notice: `client "10.0.0.5-10.0.0.9": ranges`,
	}, {
		dump: `
volumes: [{name: main}, {name: standby}]
junctions: [{path: /standby/j, volume: main}]
exports:
  - {path: /, clients: [192.0.2.1(rw)]}
  - {path: /main, clients: [192.0.2.2(ro)]}
  - {path: /standby, clients: [192.0.2.1(ro)]}`,
		exports: "/main 192.0.2.2(ro)", notice: "the export of / to 192.0.2.1(rw) is omitted, because it would cover volume main",
	}} {
		var notices, got []string
		options := apply.RestoreOptions{Notice: func(text string) { notices = append(notices, text) }}
		r, err := apply.NewRestorer(t.Context(), c.Client, test.dump, []string{"main"}, options)
		check(t, err)
		check(t, r.ApplyExports(t.Context()))
		list, err := c.Exports(t.Context())
		check(t, err)
		for _, e := range list {
			got = append(append(got, e.Path), e.Clients...)
		}
		if strings.Join(got, " ") != test.exports || !strings.Contains(strings.Join(notices, "\n"), test.notice) {
			t.Errorf("%s\ngives the exports %q and the notices %q", test.dump, got, notices)
		}
	}
}
