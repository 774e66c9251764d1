// Command hawser runs and administers a clustered NFS server.
package main

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"runtime/debug"
	"syscall"

	"github.com/hawserfs/hawser/cmd/hawser/internal/cli"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/logging"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/gctune"
)

// version is set by the Makefile.
var version string

// buildVersion falls back to the module version that `go install` and `go build` record.
func buildVersion() string {
	if version != "" {
		return version
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" && info.Main.Version != "(devel)" {
		return info.Main.Version
	}
	return "devel"
}

func main() {
	gctune.Start()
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
