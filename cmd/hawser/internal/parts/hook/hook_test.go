package hook

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

var address = netip.MustParsePrefix("192.0.2.50/24")

func newRunner(log io.Writer) *Runner {
	return New(Config{Program: "/bin/sh", Timeout: 20 * time.Second, Interval: 100 * time.Second, Node: "n2", Logger: slog.New(slog.NewTextHandler(log, nil))})
}

func TestRetriesThenRepeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		var starts []int
		var problems []string
		r, began, routed := newRunner(&log), time.Now(), 0
		r.execute = func(ctx context.Context, _ string, args, env []string) result {
			if !slices.Equal(args, []string{"192.0.2.50", "n2"}) || !slices.Contains(env, "HAWSER_HOOK_EPOCH=7") {
				t.Errorf("got arguments %q and environment %q", args, env)
			}
			starts, problems = append(starts, int(time.Since(began).Seconds())), append(problems, fmt.Sprint(r.Problems().Texts()))
			switch len(starts) {
			case 1:
				<-ctx.Done()
				return result{err: context.Cause(ctx)}
			case 2:
				return result{err: errors.New("exit status 3"), output: "denied"}
			}
			return result{}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Second)
		defer cancel()
		r.Run(ctx, Takeover{Address: address, Epoch: 7, Held: func() bool { return true }, Routed: func() { routed++ }})
		if want := []int{0, 21, 23, 43, 143}; !slices.Equal(starts, want) {
			t.Fatalf("runs started at %v s, want %v", starts, want)
		}
		for i, want := range []string{"not finished", "timed out after 20s", "exit status 3", "[]"} {
			if !strings.Contains(problems[i], want) {
				t.Errorf("problems in run %d: got %s, want %s", i, problems[i], want)
			}
		}
		if ok, failed := r.Runs(); ok != 3 || failed != 2 || routed != 1 || r.States() != nil {
			t.Errorf("got %d successes, %d failures, %d calls of Routed, states %v; want 3, 2, 1, none", ok, failed, routed, r.States())
		}
		if got := log.String(); strings.Count(got, "event=failover") != 2 || !strings.Contains(got, "output=denied") {
			t.Errorf("want two events and the output in the log:\n%s", got)
		}
	})
}

func TestRunsOnlyWhileHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var held, running atomic.Bool
		r := newRunner(io.Discard)
		r.execute = func(ctx context.Context, _ string, _, _ []string) result {
			if !held.Load() {
				t.Error("started without the address")
			}
			running.Store(true)
			defer running.Store(false)
			<-ctx.Done()
			return result{err: context.Cause(ctx)}
		}
		go r.Run(t.Context(), Takeover{Address: address, Held: held.Load})
		for _, want := range []bool{false, true, false, true} {
			held.Store(want)
			time.Sleep(time.Second)
			synctest.Wait()
			if _, failed := r.Runs(); running.Load() != want || failed != 0 {
				t.Errorf("held %v: running %v, %d failures", want, running.Load(), failed)
			}
		}
	})
}

func TestMissingProgramIsReportedBeforeTakeover(t *testing.T) {
	if got := New(Config{Program: filepath.Join(t.TempDir(), "missing")}).Problems(); len(got) != 1 {
		t.Errorf("got %q, want one problem", got)
	}
}

// TestHungProgramIsReported hangs the search for the program. Problems must say so after one wait and with one search,
// and must be empty once the file system answers.
func TestHungProgramIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var searches atomic.Int32
		r, answers, began := newRunner(io.Discard), make(chan struct{}), time.Now()
		r.program.find = func(path string) (string, error) {
			searches.Add(1)
			<-answers
			return path, nil
		}
		for range 3 {
			if got := fmt.Sprint(r.Problems().Texts()); !strings.Contains(got, "does not respond") {
				t.Errorf("got the problems %s", got)
			}
		}
		if waited := time.Since(began); waited != findWait || searches.Load() != 1 {
			t.Errorf("waited %v for %d searches", waited, searches.Load())
		}
		close(answers)
		synctest.Wait()
		if got := r.Problems(); len(got) != 0 {
			t.Errorf("got %q afterwards", got.Texts())
		}
	})
}

// TestProgramIsReadBeforeItStarts uses a FIFO as a program whose reads hang. The run must wait in a read,
// where it can be cancelled.
func TestProgramIsReadBeforeItStarts(t *testing.T) {
	fifo := filepath.Join(t.TempDir(), "fifo")
	if err := syscall.Mkfifo(fifo, 0o700); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan result, 1)
	go func() { done <- execute(ctx, fifo, nil, nil) }()
	var writer *os.File
	testtier.Eventually(t, "the run reads the program", func() bool {
		writer, _ = os.OpenFile(fifo, os.O_WRONLY|syscall.O_NONBLOCK, 0) // fails without a reader
		return writer != nil || len(done) > 0
	})
	if writer == nil {
		t.Fatalf("the run has ended without a read: %v", (<-done).err)
	}
	cancel()
	_ = writer.Close() // nothing was written
	if res := <-done; !errors.Is(res.err, context.Canceled) {
		t.Errorf("got %v", res.err)
	}
}

func TestOutputIsBounded(t *testing.T) {
	res := execute(t.Context(), "/bin/sh", []string{"-c", `seq 50000; echo "$0 $X" >&2; exit 3`, "$(a);b"}, []string{"X=y"})
	if fmt.Sprint(res.err) != "exit status 3" || len(res.output) > maxOutput || !strings.HasSuffix(res.output, "50000\n$(a);b y") {
		t.Errorf("got %v, %q", res.err, res.output)
	}
}

// TestNotifySocketIsNotInherited checks that a hook gets the server's environment without systemd's socket.
func TestNotifySocketIsNotInherited(t *testing.T) {
	t.Setenv("NOTIFY_SOCKET", filepath.Join(t.TempDir(), "notify"))
	t.Setenv("OTHER", "kept")
	res := execute(t.Context(), "/bin/sh", []string{"-c", `echo "${NOTIFY_SOCKET-unset} $OTHER"`}, nil)
	if res.err != nil || res.output != "unset kept" {
		t.Errorf("got %v, %q", res.err, res.output)
	}
}

func TestNoChildOutlivesARun(t *testing.T) {
	for end, want := range map[string]error{"wait": context.Canceled, "exit": nil} {
		fifo := filepath.Join(t.TempDir(), "fifo")
		if err := syscall.Mkfifo(fifo, 0o600); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		done := make(chan result, 1)
		go func() {
			done <- execute(ctx, "/bin/sh", []string{"-c", `exec 3>"$0"; sleep 600 & echo >&3; ` + end, fifo}, nil)
		}()
		f, err := os.Open(fifo)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		if want != nil {
			cancel()
		}
		_ = f.SetReadDeadline(time.Now().Add(testtier.Guard))
		if _, err := io.ReadAll(f); err != nil {
			t.Errorf("%s: the child still has the pipe open: %v", end, err)
		}
		if res := <-done; !errors.Is(res.err, want) {
			t.Errorf("%s: got %v, want %v", end, res.err, want)
		}
	}
}
