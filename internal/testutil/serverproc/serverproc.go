// Package serverproc runs `hawser server` processes for the tests that need real ones.
package serverproc

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Build compiles hawser with the given build tags into dir, and returns the program's path.
func Build(dir string, tags ...string) (string, error) {
	program := filepath.Join(dir, "hawser")
	// Stack traces need no debug information, and the linker is much faster without it.
	build := exec.Command("go", "build", "-tags="+strings.Join(tags, ","), "-ldflags=-w", "-o", program, "github.com/hawserfs/hawser/cmd/hawser")
	out, err := build.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("building hawser: %w\n%s", err, out)
	}
	return program, nil
}

// A Server is one node, whose process may be running. It is not safe for concurrent use,
// except for Admin and Status.
type Server struct {
	// Dir holds the configuration, hawser.yaml, and the log. An optional file named env
	// lists more environment variables for the server.
	Dir string
	// Command returns a command that runs hawser on the node's host.
	Command func(ctx context.Context, args ...string) *exec.Cmd

	Cmd   *exec.Cmd     // the server; nil before Start and after End
	Ended chan struct{} // closed when the latest process has exited
}

// Config returns the path of the configuration file.
func (s *Server) Config() string { return filepath.Join(s.Dir, "hawser.yaml") }

// Log returns the path of the log, to which each process appends.
func (s *Server) Log() string { return filepath.Join(s.Dir, "log") }

// Start starts the process. It does not wait for it to answer.
func (s *Server) Start() error {
	log, err := os.OpenFile(s.Log(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := s.Command(context.Background(), "server", "--config", s.Config())
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = append(cmd.Environ(), "GOGC=") // the tests' own value would switch off the server's tuning, and double its memory
	if env, err := os.ReadFile(filepath.Join(s.Dir, "env")); err == nil {
		cmd.Env = append(cmd.Env, strings.Fields(string(env))...)
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	ended := make(chan struct{})
	s.Cmd, s.Ended = cmd, ended
	go func() {
		defer close(ended)
		_ = cmd.Wait() // the status is in cmd.ProcessState
	}()
	return nil
}

// Exited reports whether the process has exited without a call of End.
func (s *Server) Exited() bool { return s.Cmd != nil && s.endsWithin(0) }

// End sends a signal to the process, if there is one, and waits for it to exit.
// If it has not within limit, End kills it and returns an error.
func (s *Server) End(signal syscall.Signal, limit time.Duration) (err error) {
	if s.Cmd == nil {
		return nil
	}
	_ = s.Cmd.Process.Signal(signal) // it may have exited already
	if !s.endsWithin(limit) {
		err = fmt.Errorf("the server in %s did not exit within %v", s.Dir, limit)
		_ = s.Cmd.Process.Signal(syscall.SIGQUIT) // writes the goroutines' stacks to the log
		if !s.endsWithin(10 * time.Second) {
			_ = s.Cmd.Process.Kill()
			<-s.Ended
		}
	}
	s.Cmd = nil
	return err
}

func (s *Server) endsWithin(limit time.Duration) bool {
	select {
	case <-s.Ended:
	case <-time.After(limit):
	}
	select {
	case <-s.Ended:
		return true
	default:
		return false
	}
}

// Admin runs a hawser command against the node and returns its output.
func (s *Server) Admin(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	out, err := s.Command(ctx, slices.Concat(args, []string{"--config", s.Config()})...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("hawser %s on %s: %w: %s", strings.Join(args, " "), filepath.Base(s.Dir), err, out)
	}
	return string(out), err
}

// Status is what tests read of `hawser status -o json`.
type Status struct {
	Serving []string `json:"serving"`
	Cluster struct {
		Problems []string `json:"problems"`
		Stores   []struct {
			ID    uint32 `json:"id"`
			Node  string `json:"node"`
			State string `json:"state"`
			Used  uint64 `json:"used"`
		} `json:"stores"`
		Groups []struct {
			ID      uint32 `json:"id"`
			Leader  string `json:"leader"`
			Applied uint64 `json:"applied"`
			Members []struct {
				Voter bool `json:"voter"`
			} `json:"members"`
		} `json:"groups"`
	} `json:"cluster"`
}

// Status returns the node's status.
func (s *Server) Status() (st Status, err error) {
	out, err := s.Admin("status", "-o", "json")
	if err != nil {
		return st, err
	}
	return st, json.Unmarshal([]byte(out), &st)
}

// Healthy returns the node's status, and an error unless it serves and reports no problem.
func (s *Server) Healthy() (Status, error) {
	st, err := s.Status()
	if err == nil && (len(st.Cluster.Problems) > 0 || len(st.Serving) == 0) {
		err = fmt.Errorf("%s serves %v and reports %q", filepath.Base(s.Dir), st.Serving, st.Cluster.Problems)
	}
	return st, err
}

// LogTail returns the end of the log, without debug messages.
func (s *Server) LogTail() string {
	text, err := os.ReadFile(s.Log())
	if err != nil {
		return err.Error()
	}
	lines := slices.DeleteFunc(strings.Split(string(text), "\n"), func(line string) bool {
		return strings.Contains(line, "level=DEBUG")
	})
	return strings.Join(lines[max(0, len(lines)-60):], "\n")
}
