// Command hawser runs and administers a clustered NFS server.
package main

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/logging"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/web"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/gctune"
	"github.com/hawserfs/hawser/docs"
)

// release is the number of the release. The packages and the Helm chart take it from the same file.
//
//go:embed VERSION
var release string

// version replaces release in a package that is built with PACKAGE_VERSION.
var version string

func buildVersion() string { return cmp.Or(version, strings.TrimSpace(release)) }

func main() {
	gctune.Start()
	web.SetManual(docs.Files)
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// The first signal requests a graceful stop, and a second one kills the program.
	context.AfterFunc(ctx, stop)
	err := cli.Root(buildVersion()).ExecuteContext(ctx)
	stop()
	if status, ok := errors.AsType[cli.ExitStatus](err); ok {
		os.Exit(int(status))
	}
	if err != nil {
		logging.PrintError(os.Stderr, err)
		os.Exit(1)
	}
}
