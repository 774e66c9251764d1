package support

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/logging"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/web"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/hook"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

const secret = "5ec2e75ec2e7"

// wantFiltered requires that the original text has the secret, and that the filtered one lacks it but keeps some phrases.
func wantFiltered(t *testing.T, original, filtered []byte, kept ...string) {
	t.Helper()
	if !strings.Contains(string(original), secret) {
		t.Fatalf("the secret was not planted in:\n%s", original)
	}
	if strings.Contains(string(filtered), secret) {
		t.Errorf("the secret is in:\n%s", filtered)
	}
	for _, phrase := range kept {
		if !strings.Contains(string(filtered), phrase) {
			t.Errorf("%q is missing from:\n%s", phrase, filtered)
		}
	}
}

// TestHookLeaksNothing runs a takeover hook that prints a secret, and one whose setting is a command line with a
// secret. The log in both formats, the events and the problems must show the failure without the secret. A read-only
// token can read the events and the problems, so those must lack the secret even before they are filtered.
func TestHookLeaksNothing(t *testing.T) {
	script := filepath.Join(t.TempDir(), "hook")
	if err := os.WriteFile(script, []byte("#!/bin/sh\necho \"a\\\" err="+secret+"\"; echo panic: "+secret+"; exit 1\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, format := range []string{"text", "json"} {
		for _, program := range []string{script, script + " --password " + secret, script + "\n" + secret} {
			log, events := logging.New(conf.Log{Level: "info", Format: format}, io.Discard), eventlog.New("n1")
			runner := hook.New(hook.Config{Program: program, Timeout: testtier.Guard, Interval: time.Hour, Logger: events.Tee(log.Logger)})
			ctx, cancel := context.WithCancel(t.Context())
			var running sync.WaitGroup
			running.Go(func() {
				runner.Run(ctx, hook.Takeover{Address: netip.MustParsePrefix("192.0.2.1/24"), Held: func() bool { return true }})
			})
			testtier.Eventually(t, "the hook fails", func() bool { return strings.Contains(string(log.Recent()), "will retry") })
			problems := fmt.Append(nil, runner.Problems().Texts())
			cancel()
			running.Wait()
			planted := append(log.Recent(), program...)
			recorded := events.Query(eventlog.Query{Limit: 9}).Events
			wantFiltered(t, planted, FilterLog(log.Recent()), `msg="takeover hook failed; will retry" addr=192.0.2.1/24`, "output=[omitted]")
			wantFiltered(t, planted, fmt.Append(nil, recorded), "takeover hook is failing")
			wantFiltered(t, planted, Events(recorded), "takeover hook is failing")
			wantFiltered(t, planted, problems, "the takeover hook for 192.0.2.1 failed")
		}
	}
}

//go:noinline
func stackWith(key uint64) (string, uint64) { return string(debug.Stack()), key }

// TestStackTracesLoseTheirArguments logs a real stack trace whose function has a secret argument, and also puts it into
// the report of a crash, with registers and foreign lines. The functions must remain, and nothing else.
func TestStackTracesLoseTheirArguments(t *testing.T) {
	stack, _ := stackWith(0x5ec2e75ec2e7)
	log := logging.New(conf.Log{Level: "info", Format: "text"}, io.Discard)
	log.Error("RPC handler panicked", "stack", stack, "new_field", secret)
	wantFiltered(t, []byte(stack), FilterLog(log.Recent()), "support.stackWith(...)", "new_field=[omitted]")

	crash := fmt.Appendf(nil, "panic: runtime error\n\n%srax    0x%s\ntime=1 msg=\"cut off %[2]s\nhawser.service: Failed\n", stack, secret)
	wantFiltered(t, crash, FilterLog(crash),
		"panic: runtime error\n", "support.stackWith(...)\n", "support_test.go:", "[lines omitted: 2]", "Failed")
}

// TestMisplacedSecrets puts a secret where none belongs: into settings, whose errors quote it, and into URLs.
func TestMisplacedSecrets(t *testing.T) {
	_, _, invalid := conf.LoadWith("", []string{"addresses.hook=TOKEN=" + secret})
	wantFiltered(t, []byte(secret), fmt.Append(nil, invalid), "addresses.hook") // health quotes this error
	for _, text := range []string{
		// Release 0.4 quotes the hook's setting.
		`--set: addresses.hook is "TOKEN=` + secret + `": must be the absolute path of a program`,
		`addresses.hook cannot run (exec: "/bin/route ` + secret + `": no such file or directory)`,
		"fork/exec /bin/route " + secret + ": no such file or directory",
		"node n1 fails the security check: cannot check /bin/route " + secret + ": no such file or directory",

		fmt.Sprint(web.CheckTokenFile(secret)),
		"get https://" + secret + "@host/bucket: denied",
		"get https://user:a/" + secret + "@host/bucket: denied",
		"get s3://bucket/prefix?X-Amz-Signature=" + secret + ": denied",
		"there is no volume " + api.APITokenPrefix + secret + secret,
	} {
		wantFiltered(t, []byte(text), []byte(Redact(text)), text[:8])
	}

	c := conf.Default()
	c.Addresses.Hook, c.Web.TokenFile, c.Node.Disks = "/bin/route "+secret, secret, []string{"/disk1", "nfs://" + secret + "@host"}
	wantFiltered(t, []byte(conf.YAML(c)), Settings(c), "/disk1", "lease: 1m", "data: /var/lib/hawser")
	if !strings.Contains(c.Node.Disks[1], secret) {
		t.Error("the server's own settings have changed")
	}
}

// TestHungComponent lets a node's status hang. Each request for it must end, all of them must share one call,
// and the goroutines must still be available.
func TestHungComponent(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		n := &Node{Status: func() api.Status {
			calls.Add(1)
			<-t.Context().Done()
			return api.Status{}
		}}
		for range 3 {
			if _, err := n.Read(t.Context(), StatusFile); err == nil {
				t.Fatal("a status that hangs has been produced")
			}
		}
		compressed, err := n.Read(t.Context(), GoroutinesFile)
		text, _ := Decompress(compressed)
		if err != nil || calls.Load() != 1 || !strings.Contains(string(text), "TestHungComponent") {
			t.Errorf("got %v after %d calls, and the goroutines:\n%s", err, calls.Load(), text)
		}
	})
}

func waitForever() { <-make(chan struct{}) }

func waitForTest(ctx context.Context) { <-ctx.Done() }

// TestLeakedGoroutines starts a goroutine that nothing can wake, and one that merely waits. Only the first is a leak.
func TestLeakedGoroutines(t *testing.T) {
	go waitForever()
	go waitForTest(t.Context())
	var n Node
	testtier.Eventually(t, "the leak to be reported", func() bool {
		compressed, err := n.Read(t.Context(), LeaksFile)
		if err != nil {
			t.Fatal(err)
		}
		text, err := Decompress(compressed)
		if err != nil {
			t.Fatal(err)
		}
		if strings.Contains(string(text), "waitForTest") {
			t.Fatalf("a goroutine that can be woken counts as leaked:\n%s", text)
		}
		return strings.Contains(string(text), "waitForever")
	})
}

// TestFilesAreBounded checks that a node refuses a file that is too long, or that does not fit into a peer message.
func TestFilesAreBounded(t *testing.T) {
	random := make([]byte, maxCompressed)
	_, _ = rand.Read(random) // never fails
	for _, data := range [][]byte{make([]byte, MaxFile+1), random} {
		if _, err := compress(data); !errors.Is(err, ErrTooLarge) {
			t.Errorf("%d bytes: got %v", len(data), err)
		}
	}
}
