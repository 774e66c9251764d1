package watchdog

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestMain lets the test program stand in for a server and for its sentinel.
func TestMain(m *testing.M) {
	if dir := os.Getenv("HAWSER_SENTINEL_TEST"); dir != "" {
		role := beServer
		if slices.Contains(os.Args, "sentinel") {
			role = beSentinel
		}
		if err := role(dir); err != nil {
			panic(err)
		}
		os.Exit(0)
	}
	goleak.VerifyTestMain(m)
}

// beSentinel notes in a folder what it does. It has taken the addresses off when
// there is a file go.
func beSentinel(dir string) error {
	note := func(name, text string) error { return os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600) }
	return Run(Duties{
		TakeOff: func(all []netip.Prefix) error {
			if err := note("off", all[0].String()); err != nil {
				return err
			}
			return testtier.Poll(testtier.Guard, func() error {
				_, err := os.Stat(filepath.Join(dir, "go"))
				return err
			})
		},
		Tell: func(o member.Obituary) error {
			return errors.Join(note("clients", fmt.Sprint(o.Floating[0].Clients)), note("told", string(o.Node)))
		},
	}, slog.New(slog.DiscardHandler))
}

// beServer serves one connection: it answers each letter, and does what it says.
func beServer(string) error {
	s := New(slog.New(slog.DiscardHandler), os.Args[0], "sentinel")
	notice := member.Obituary{Node: "n1", Floating: []member.LastConns{{Addr: netip.MustParseAddr("127.0.0.1")}}}
	orders := Orders{Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.50/24")}, Obituary: notice}
	s.Instruct(orders)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	if _, err := io.WriteString(os.Stdout, ln.Addr().String()+"\n"); err != nil {
		return err
	}
	c, err := ln.Accept()
	if err != nil {
		return err
	}
	release := s.Hold(c)
	letter := make([]byte, 1)
	for {
		if _, err := io.ReadFull(c, letter); err != nil {
			return err
		}
		if _, err := c.Write(letter); err != nil {
			return err
		}
		switch letter[0] {
		case 'c': // close the connection
			_ = c.Close()
			release()
			select {}
		case 'e': // end in order
			s.Close()
			return nil
		case 'l': // lose the sentinel
			s.mu.Lock()
			_ = s.process.Kill()
			s.mu.Unlock()
			if !testtier.Within(testtier.Guard, func() bool {
				s.mu.Lock()
				defer s.mu.Unlock()
				return s.socket < 0
			}) {
				return errors.New("the loss of the watchdog process was not noticed")
			}
			s.Instruct(orders) // begins another one
		}
	}
}

// A rig is a client of a server that has a sentinel.
type rig struct {
	t      *testing.T
	dir    string
	server *exec.Cmd
	conn   net.Conn
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, dir: t.TempDir()}
	r.server = exec.Command(os.Args[0])
	r.server.Env = append(os.Environ(), "HAWSER_SENTINEL_TEST="+r.dir)
	r.server.Stderr = t.Output() // a pipe, so Wait also waits for the watchdog, which inherits it
	out, err := r.server.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := r.server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		r.allow()
		_ = r.server.Process.Kill()
		_ = r.server.Wait() // it was killed, or has ended
	})
	addr, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	if r.conn, err = net.Dial("tcp", strings.TrimSpace(addr)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.conn.Close() })
	r.ask("x") // the connection is held
	return r
}

// ask sends a letter, which must come back.
func (r *rig) ask(letter string) {
	r.t.Helper()
	_ = r.conn.SetDeadline(time.Now().Add(testtier.Guard))
	if _, err := io.WriteString(r.conn, letter); err != nil {
		r.t.Fatal(err)
	}
	if _, err := io.ReadFull(r.conn, make([]byte, 1)); err != nil {
		r.t.Fatalf("%q is not answered: %v", letter, err)
	}
}

// over reports whether the connection ends within a time.
func (r *rig) over(d time.Duration) bool {
	_ = r.conn.SetDeadline(time.Now().Add(d))
	_, err := r.conn.Read(make([]byte, 1))
	return !errors.Is(err, os.ErrDeadlineExceeded)
}

// allow lets the sentinel have taken the addresses off.
func (r *rig) allow() {
	if err := os.WriteFile(filepath.Join(r.dir, "go"), nil, 0o600); err != nil {
		r.t.Error(err)
	}
}

// noted waits for what the sentinel notes.
func (r *rig) noted(name, want string) {
	r.t.Helper()
	testtier.Retry(r.t, "reading "+name, func() error {
		if got, _ := os.ReadFile(filepath.Join(r.dir, name)); string(got) != want {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}

// TestKilled kills a server. Its client must not hear of that while the address is on, and the notice must list the connection.
func TestKilled(t *testing.T) {
	for name, before := range map[string]string{"at once": "", "with a second sentinel": "l"} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			if before != "" {
				r.ask(before)
				r.ask("x") // that is done
			}
			if err := r.server.Process.Kill(); err != nil {
				t.Fatal(err)
			}
			r.noted("off", "10.0.0.50/24")
			// What the first one held has ended with it, here and at a real server.
			if before == "" && r.over(200*time.Millisecond) {
				t.Error("the connection has ended with the server")
			}
			r.allow()
			if !r.over(testtier.Guard) {
				t.Error("the connection stays open")
			}
			if before == "" {
				r.noted("clients", "["+r.conn.LocalAddr().String()+"]")
			}
			r.noted("told", "n1")
		})
	}
}

// TestClosed: a connection that the server closes is closed.
func TestClosed(t *testing.T) {
	r := newRig(t)
	r.ask("c")
	if !r.over(testtier.Guard) {
		t.Error("the connection stays open")
	}
}

// TestEnded: nothing is left to do where the server ends in order.
func TestEnded(t *testing.T) {
	r := newRig(t)
	r.ask("e")
	if err := r.server.Wait(); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(r.dir); err != nil || len(left) > 0 {
		t.Errorf("the sentinel has done %v, %v", left, err)
	}
}
