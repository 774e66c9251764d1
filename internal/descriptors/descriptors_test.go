package descriptors

import (
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// setLimit lowers the process's limit until the test ends.
func setLimit(t *testing.T, files uint64) {
	var old syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &old))
	must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: files, Max: old.Max}))
	t.Cleanup(func() { must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &old)) })
}

// crowd connects up to n clients to a Listener, and returns how many it kept before the first refusal.
func crowd(t *testing.T, n int) (kept int) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	accepted := make(chan net.Conn, n)
	go func() {
		defer close(accepted)
		for c, err := Listener(ln).Accept(); err == nil; c, err = Listener(ln).Accept() {
			_, _ = c.Write([]byte{1})
			accepted <- c
		}
	}()
	t.Cleanup(func() {
		ln.Close()
		for c := range accepted {
			c.Close()
		}
	})
	for ; kept < n; kept++ {
		c, err := net.Dial("tcp", ln.Addr().String())
		must(t, err)
		_, err = io.ReadFull(c, make([]byte, 1))
		c.Close() // the server's end stays open
		if err != nil {
			break
		}
	}
	return kept
}

// openFiles opens n files that stay open until the test ends.
func openFiles(t *testing.T, n int, open func() (*os.File, error)) {
	t.Helper()
	for range n {
		f, err := open()
		must(t, err)
		t.Cleanup(func() { f.Close() })
	}
}

func openNull() (*os.File, error) { return os.Open(os.DevNull) }

// TestShortagePasses checks that a refusal is reported for a minute, and that clients are admitted when descriptors are free.
func TestShortagePasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var old syscall.Rlimit
		must(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &old))
		setLimit(t, 3)
		admitted := AdmitRDMA()
		must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &old))
		if admitted || Shortage() == "" {
			t.Error("a connection is admitted without a descriptor, or its refusal is not reported")
		}
		time.Sleep(reportFor)
		if got := Shortage(); got != "" || !AdmitRDMA() {
			t.Errorf("a minute later, the shortage is %q, or connections are still refused", got)
		}
	})
}

// TestReserve connects more clients than the limit allows. The reserve must stay free, and the
// shortage must be reported.
func TestReserve(t *testing.T) {
	setLimit(t, 90)
	if kept := crowd(t, 200); kept < 30 || kept >= 60 {
		t.Errorf("kept %d connections", kept)
	}
	openFiles(t, 30, openNull)
	if AdmitRDMA() {
		t.Error("an RDMA connection is admitted")
	}
	if got := Shortage(); !strings.Contains(got, "may open 90 files") {
		t.Errorf("the shortage is %q", got)
	}
}

// TestLoweredLimit lowers the limit until the clients hold every descriptor. Await must get the
// reserve back from them.
func TestLoweredLimit(t *testing.T) {
	if kept := crowd(t, 120); kept != 120 {
		t.Fatalf("kept %d connections", kept)
	}
	setLimit(t, 90)
	openFiles(t, 30, func() (*os.File, error) { return Await(openNull) })
	if got := Shortage(); !strings.Contains(got, "has had to wait") || Awaited() {
		t.Errorf("the shortage is %q; still waiting: %v", got, Awaited())
	}
}
