package cli

import (
	"fmt"
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestServerOutlivesLogReader gives a server a standard error that is full, and one whose reader has
// exited. The server must form a cluster, serve a client, report its log, and exit when it is told to.
func TestServerOutlivesLogReader(t *testing.T) {
	testtier.FullOnly(t)
	for name, spoil := range map[string]func(r, w *os.File) error{
		"full": func(_, w *os.File) error {
			size, err := unix.FcntlInt(w.Fd(), unix.F_GETPIPE_SZ, 0)
			if err != nil {
				return err
			}
			_, err = w.Write(make([]byte, size))
			return err
		},
		"closed": func(r, _ *os.File) error { return r.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			d := &drill{T: t, dir: t.TempDir()}
			r, w, err := os.Pipe()
			d.must(err)
			defer r.Close()
			defer w.Close()
			d.must(spoil(r, w))
			n := d.machine("n1")
			d.configure(n)
			server := self(d.Context(), "server", "--config", n.Config())
			server.Stderr = w
			d.must(server.Start())
			d.until("the server reports its log", func() (string, bool) {
				st, err := api.Dial(n.conf.Listen.Admin).Status(d.Context())
				return fmt.Sprint(err, st.Cluster.Problems), st.Cluster.Details.Has(problem.LogBlocked)
			})
			d.exec(n, "cluster", "init", "--insecure", "--copies", "1")
			d.mount(n, "main", d.writeFile)
			d.must(server.Process.Signal(syscall.SIGTERM))
			d.must(server.Wait())
		})
	}
}
