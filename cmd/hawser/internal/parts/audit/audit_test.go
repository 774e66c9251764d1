package audit

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/internal/wait"
)

func succeed() error { return nil }

func TestRecordPrecedesChange(t *testing.T) {
	l := New(t.TempDir(), slog.Default())
	if err := os.WriteFile(fileName(l.dir, 0), []byte(`{"time":"torn`), 0o600); err != nil {
		t.Fatal(err)
	}
	const text = "a\n\x1b[2J\u009b\u202e"
	want := func(outcome Outcome, message string) {
		t.Helper()
		got, corrupt, err := Read(l.dir)
		if err != nil || corrupt != 1 || len(got) != 1 || got[0].Outcome != outcome || got[0].Error != message {
			t.Fatalf("got %+v, %d corrupt lines, %v; want one change that %s and one corrupt line", got, corrupt, err, outcome)
		}
	}
	failure := errors.New(text)
	if err := l.Record(Self(), "change", nil, func() error { want(Started, ""); return failure }); err != failure {
		t.Errorf("got %v, want the change's error", err)
	}
	want(Failed, text)
	if raw, _ := os.ReadFile(fileName(l.dir, 0)); bytes.ContainsAny(raw, "\x1b\u009b\u202e") {
		t.Errorf("unescaped text in %q", raw)
	}
}

func TestRotation(t *testing.T) {
	l := New(t.TempDir(), slog.Default())
	l.maxSize = 280 // two lines
	for i := range keepFiles + 2 {
		_ = l.Record(nil, fmt.Sprint(i), nil, succeed)
		if MayHaveDropped(l.dir) != (i+1 >= keepFiles) {
			t.Errorf("MayHaveDropped is wrong after %d changes", i+1)
		}
	}
	files, _ := os.ReadDir(l.dir)
	got, _, err := Read(l.dir)
	if err != nil || len(files) != keepFiles || len(got) != keepFiles || got[0].Action != "2" {
		t.Fatalf("got %d files with %+v, %v; want the last %d changes", len(files), got, err, keepFiles)
	}
}

func TestUnwritableLogFallsBack(t *testing.T) {
	var out bytes.Buffer
	l := New(t.TempDir()+"/missing", slog.New(slog.NewTextHandler(&out, nil)))
	if err := l.Record(nil, "drain", nil, succeed); err != nil || !strings.Contains(out.String(), string(Succeeded)) {
		t.Fatalf("got %v and log %q, want success in the fallback log", err, &out)
	}
	if err := os.Mkdir(l.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	_ = l.Record(nil, "undrain", nil, succeed)
	got, _, err := Read(l.dir)
	if err != nil || len(got) != 2 || got[0].Action != "gap" || !strings.HasPrefix(got[0].Error, "2 earlier entries") {
		t.Errorf("got %+v and %v, want one gap of two entries before the change", got, err)
	}
}

func TestRedaction(t *testing.T) {
	for _, c := range []struct{ body, message string }{
		{`{"Token":" hidden\n"}`, `bad token "hidden"`},
		{`{"a":[{"private_key":{"pem":["hidden"]}}]}`, "hidden"},
		{`{"token":"hidden"`, ""},
		{`{"dest":"s3://id:hidden/x@bucket/a"}`, `bad URL "s3://id:hidden/x@bucket/a"`},
		{`{"location":"https://host/a?X-Amz-Signature=hidden"}`, `bad URL "https://host/a?X-Amz-Signature=hidden"`},
		{`{"source":"nfs://host/a?password=hidden"}`, "get HTTP://host/?b=1&sig=hidden failed"},
		{`{"location":"https://hidden@host/a"}`, "get https://hidden@host/a failed"},
		{`{"address":"hawser1_AAAAAAAAAAAAAAAAAAAAhidden"}`, "lookup hawser1_AAAAAAAAAAAAAAAAAAAAhidden"},
		{`{"name":"-----BEGIN EC PRIVATE KEY-----\nhidden"}`, ""},
		{`{"token":"hidden","z":"` + strings.Repeat("x", 2*maxRequest) + `"}`, ""},
	} {
		var r redactor
		if got := string(r.request([]byte(c.body))) + r.text(c.message); strings.Contains(got, "hidden") || len(got) > maxRequest+100 {
			t.Errorf("%.80s became %.80s (%d bytes)", c.body, got, len(got))
		}
	}
}

// TestRedactionKeepsLocations checks that a URL keeps its host and path, and that a bucket's prefix, which
// is literal, keeps a question mark and an at sign.
func TestRedactionKeepsLocations(t *testing.T) {
	for text, want := range map[string]string{
		`"https://me@host/a@b?sig=1" failed`: `"https://[redacted]@host/a@b?[redacted]" failed`,
		"s3://bucket/why?/a@b":               "s3://bucket/why?/a@b",
	} {
		if got := HideSecrets(text); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func FuzzRequest(f *testing.F) {
	f.Add(`{"key":[1e999,"\udb40\udc01"],"b":"\u007f"}`)
	f.Add("\"\xff\"")
	f.Fuzz(func(t *testing.T, value string) {
		if strings.Contains(value, "hidden") {
			return
		}
		var r redactor
		got := Printable(string(r.request([]byte(`{"token":"hidden","value":` + value + `}`))))
		if !json.Valid([]byte(got)) || strings.Contains(got, "hidden") || strings.ContainsFunc(got, unicode.IsControl) {
			t.Fatalf("got %q", got)
		}
	})
}

// TestHungLogFallsBack makes the log a full pipe. Changes must run and reach the fallback, and the
// file must be used again once the blocked write has returned.
func TestHungLogFallsBack(t *testing.T) {
	var out bytes.Buffer
	l := New(t.TempDir(), slog.New(slog.NewTextHandler(&out, nil)))
	l.patience = time.Millisecond
	path := fileName(l.dir, 0)
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	pipe, err := syscall.Open(path, syscall.O_RDWR|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(pipe)
	buf := make([]byte, 1<<20)
	for err == nil {
		_, err = syscall.Write(pipe, buf)
	}
	for range 3 {
		_ = l.Record(nil, "drain", nil, succeed)
	}
	if n := strings.Count(out.String(), wait.ErrHung.Error()); n != 6 {
		t.Errorf("the fallback has %d of 6 entries: %s", n, &out)
	}
	_, err = syscall.Read(pipe, buf)
	if err := errors.Join(err, os.Remove(path)); err != nil {
		t.Fatal(err)
	}
	l.patience = testtier.Guard
	testtier.Retry(t, "the blocked write ends", func() error { return l.appends.DoInTurn(l.patience, succeed) })
	_ = l.Record(nil, "later", nil, succeed)
	if got, _, err := Read(l.dir); err != nil || len(got) == 0 || got[len(got)-1].Outcome != Succeeded {
		t.Errorf("got %+v, %v; want the later change", got, err)
	}
}
