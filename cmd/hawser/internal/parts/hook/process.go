package hook

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	maxOutput = 2048 // bytes kept from the end of a run's output
	// pipeWait limits the wait for a process that left the group with the output still open.
	pipeWait = time.Second
	killWait = 5 * time.Second
)

// A result is the outcome of one run.
type result struct {
	output string
	err    error
	// lingering is set if the program could not be killed, and closed when it exits.
	lingering <-chan struct{}
}

// execute runs a program, and kills its process group when it exits or ctx ends.
func execute(ctx context.Context, program string, args, env []string) result {
	return executeWithInput(ctx, program, args, env, nil)
}

// executeWithInput is execute with a standard input, which the program need not read.
func executeWithInput(ctx context.Context, program string, args, env []string, input io.Reader) result {
	var (
		output tail
		err    error
	)
	cmd := exec.CommandContext(ctx, program, args...)
	inherited := slices.DeleteFunc(cmd.Environ(), isNotifySocket)
	cmd.Env, cmd.Dir = append(inherited, env...), "/"
	cmd.Stdin = input
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &output, &output, pipeWait
	done := make(chan struct{})
	go func() {
		defer close(done)
		awaitFileSystem(program)
		err = runInGroup(cmd) // starts nothing if ctx has ended meanwhile
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-time.After(killWait):
		return result{err: fmt.Errorf("%w, and the program cannot be killed", context.Cause(ctx)), lingering: done}
	}
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return result{output: strings.TrimSpace(string(output)), err: err}
}

// isNotifySocket reports whether a variable names the socket on which systemd listens to the server.
// A program that finds the variable takes itself for the service.
func isNotifySocket(variable string) bool { return strings.HasPrefix(variable, "NOTIFY_SOCKET=") }

func runInGroup(cmd *exec.Cmd) error {
	runtime.LockOSThread() // Pdeathsig fires when the parent thread exits
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("the program cannot be started: %w", withoutPath(err))
	}
	// Until the program is reaped, no other process group can get its id.
	var info unix.Siginfo
	for errors.Is(unix.Waitid(unix.P_PID, cmd.Process.Pid, &info, unix.WEXITED|unix.WNOWAIT, nil), unix.EINTR) {
	}
	_ = unix.Kill(-cmd.Process.Pid, unix.SIGKILL) // usually no process is left
	if err := cmd.Wait(); !errors.Is(err, exec.ErrWaitDelay) {
		return err
	}
	return nil
}

// A tail keeps the last maxOutput bytes written to it.
type tail []byte

func (t *tail) Write(p []byte) (int, error) {
	all := append(*t, p...)
	*t = all[:copy(all, all[max(0, len(all)-maxOutput):])]
	return len(p), nil
}
