package kclient

import (
	"context"
	_ "embed"
	"os"
	"os/exec"
)

//go:embed kernels.sh
var kernelsScript string

// FetchKernels downloads the kernels of newer suites from this machine's Debian mirror into
// dir/trixie and dir/sid. Either directory can be used as Options.Kernel, and has the
// suite's tlshd. The only package that it installs is patchelf.
func FetchKernels(ctx context.Context, dir string) error {
	cmd := exec.CommandContext(ctx, "bash", "-c", kernelsScript, "kernels", dir, "trixie", "sid")
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd.Run()
}
