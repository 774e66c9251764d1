// Package s3test runs a real MinIO server for tests. `make test-full` installs it.
package s3test

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/objstore/s3"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/internal/wait"
)

// A Server is a MinIO process with one bucket. It stops when the test ends.
type Server struct {
	Endpoint, Bucket     string
	AccessKey, SecretKey string
	CredentialsFile      string    // for `hawser remote add`
	Store                *s3.Store // the whole bucket

	t       testing.TB
	host    Host
	dir     string
	process *exec.Cmd
}

// A Host is where a server runs.
type Host struct {
	Addr    string  // to listen on
	Dial    s3.Dial // from the test's own process
	Command func(program string, args ...string) *exec.Cmd
}

// Start starts a server on loopback. It skips the test in the gate.
func Start(t testing.TB) *Server {
	t.Helper()
	testtier.FullOnly(t)
	// No outgoing connection takes a port of this address, so the port stays free across restarts.
	l, err := net.Listen("tcp", "127.0.0.3:0")
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	return StartOn(t, Host{Addr: l.Addr().String(), Command: exec.Command})
}

// StartOn starts a server on a host.
func StartOn(t testing.TB, host Host) *Server {
	t.Helper()
	if _, err := exec.LookPath("minio"); err != nil {
		testtier.Missing(t, "minio in PATH (`make test-full` installs it in bin)")
	}
	s := &Server{Endpoint: "http://" + host.Addr, Bucket: "bucket", AccessKey: rand.Text()[:20], SecretKey: rand.Text(), t: t, host: host, dir: t.TempDir()}
	s.CredentialsFile = filepath.Join(s.dir, "credentials")
	err := os.WriteFile(s.CredentialsFile, fmt.Appendf(nil, "aws_access_key_id = %s\naws_secret_access_key = %s\n", s.AccessKey, s.SecretKey), 0o600)
	if err == nil {
		err = os.MkdirAll(filepath.Join(s.dir, "data", s.Bucket), 0o700)
	}
	if err == nil {
		s.Store, err = s3.New(s3.Config{Endpoint: s.Endpoint, Dial: host.Dial, Bucket: s.Bucket, AccessKey: s.AccessKey, SecretKey: s.SecretKey})
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Stop)
	s.Restart()
	return s
}

// Duplicate gives an object of a few bytes a second key, far faster than a request would.
// MinIO keeps such an object in one file, which does not contain the key.
func (s *Server) Duplicate(key, to string) {
	s.t.Helper()
	bucket := filepath.Join(s.dir, "data", s.Bucket)
	err := os.MkdirAll(filepath.Join(bucket, to), 0o700)
	if err == nil {
		err = os.Link(filepath.Join(bucket, key, "xl.meta"), filepath.Join(bucket, to, "xl.meta"))
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// Stop kills the server.
func (s *Server) Stop() {
	if s.process != nil {
		_ = s.process.Process.Kill() // it may have exited
		_ = s.process.Wait()
		s.process = nil
	}
	s.Store.Close()
}

// Restart starts the server again with its objects, and waits until it answers.
func (s *Server) Restart() {
	s.t.Helper()
	s.Stop()
	log, err := os.Create(filepath.Join(s.dir, "log"))
	if err != nil {
		s.t.Fatal(err)
	}
	defer log.Close()
	p := s.host.Command("minio", "server", "--quiet", "--address", s.host.Addr, filepath.Join(s.dir, "data"))
	p.Env = []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + s.dir, "MINIO_ROOT_USER=" + s.AccessKey, "MINIO_ROOT_PASSWORD=" + s.SecretKey,
		"MINIO_UPDATE=off", "MINIO_CALLHOME_ENABLE=off", "MINIO_BROWSER=off", "MINIO_SCANNER_SPEED=slowest", "MINIO_CI_CD=on",
	}
	p.Stdout, p.Stderr, p.SysProcAttr = log, log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := p.Start(); err != nil {
		s.t.Fatal(err)
	}
	s.process = p
	ctx, cancel := context.WithTimeout(s.t.Context(), testtier.Guard)
	defer cancel()
	for wait.Sleep(ctx, 100*time.Millisecond) {
		if _, _, err = s.Store.List(ctx, "", "", 1); err == nil {
			return
		}
	}
	text, _ := os.ReadFile(log.Name())
	s.t.Fatalf("MinIO did not start: %v\n%s", err, text)
}
