package node

import (
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

// New files inherit readahead, a conversion applies it to existing ones, and OPEN
// follows it after a restart.
func TestReadAheadClass(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := config(t, "n1")
	c.EC.Every = 100 * time.Millisecond
	n := startSingle(t, c, api.Class{Copies: 1})
	n.serving()
	set := func(value string, convert bool) {
		t.Helper()
		if got, err := n.SetClass(within(t), api.Class{Path: "/main", ReadAhead: value, Convert: convert}); err != nil || got.ReadAhead != value {
			t.Fatalf("setting readahead=%s: got %+v, %v", value, got, err)
		}
	}
	expect := func(want string) {
		t.Helper()
		if got, err := n.Class(within(t), "/main/f"); err != nil || got.ReadAhead != want {
			t.Fatalf("got %+v, %v; want readahead=%s", got, err, want)
		}
	}
	const size = 512 << 10
	set("none", false)
	n.use(func(nc *client.Client) {
		dir, err := nc.Walk(within(t), "/main")
		if err != nil {
			t.Fatal(err)
		}
		put(t, nc, dir, "f", content(1, size))
	})
	expect("none")
	set("2MiB", true)
	n.converted(t, "/main")
	n.stop()
	n = start(t, c)
	n.serving()
	expect("2MiB")
	n.use(func(nc *client.Client) {
		dir, err := nc.Walk(within(t), "/main")
		if err != nil {
			t.Fatal(err)
		}
		f, _, err := nc.Open(within(t), dir, "f", nil)
		if err != nil {
			t.Fatal(err)
		}
		if u, _ := n.front.FS().Cache().Usage(); u.Bytes < size {
			t.Errorf("%d bytes are cached after OPEN, want at least %d", u.Bytes, size)
		}
		if err := f.Close(within(t)); err != nil {
			t.Error(err)
		}
	})
}
