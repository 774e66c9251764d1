package kclient

import (
	"context"
	_ "embed"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

//go:embed amx/ptrace.c
var amxSource string

// buildAMXLibrary compiles the library that a guest needs on a processor with AMX into dir, and returns its path.
func buildAMXLibrary(ctx context.Context, dir string) (string, error) {
	library := filepath.Join(dir, "amx.so")
	compile := exec.CommandContext(ctx, "gcc", "-O2", "-shared", "-fPIC", "-o", library, "-x", "c", "-")
	compile.Stdin = strings.NewReader(amxSource)
	if out, err := compile.CombinedOutput(); err != nil {
		return "", fmt.Errorf("a guest needs gcc and libc6-dev on a processor with AMX: %w: %s", err, out)
	}
	return library, nil
}
