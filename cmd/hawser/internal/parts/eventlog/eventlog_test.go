package eventlog

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

var discard = slog.New(slog.DiscardHandler)

func always() bool { return true }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantMessages(t *testing.T, p Page, want ...string) {
	t.Helper()
	var got []string
	for _, e := range p.Events {
		got = append(got, e.Message)
	}
	if !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
}

func TestTee(t *testing.T) {
	var text bytes.Buffer
	l := New("n1")
	log := l.Tee(slog.New(slog.NewTextHandler(&text, &slog.HandlerOptions{Level: slog.LevelWarn}))).With("node", "n1", "path", "a\xff")
	log.Warn("plain")
	log.Info("marked", event.Disk.Attr(), "long", strings.Repeat("<", 5000))
	p := l.Query(Query{Limit: Keep})
	wantMessages(t, p, "marked")
	if encoded, _ := json.Marshal(p.Events[0]); len(encoded) > peer.MaxBody/Keep || p.Events[0].Fields[0] != (Field{"path", `a\xff`}) {
		t.Errorf("got %s", encoded)
	}
	if s := text.String(); !strings.Contains(s, "plain") || strings.Contains(s, "marked") {
		t.Errorf("the log at level warn is %q", s)
	}
}

func TestCursorIgnoresClocks(t *testing.T) {
	a, b, now := New("a"), New("b"), time.Now()
	q := Query{Limit: Keep}
	next := func() Page {
		p := q.Merge(a.Query(q), b.Query(q))
		q.After = p.Cursor
		return p
	}
	a.record(Event{Time: now, Kind: event.Node, Message: "shared"})
	b.Add(a.TakeUnsent()...)
	wantMessages(t, next(), "shared")
	a.record(Event{Time: now.Add(-time.Hour), Kind: event.Node, Message: "stepped back"})
	b.record(Event{Time: now.Add(-time.Hour), Kind: event.Node, Message: "lags"})
	wantMessages(t, next(), "lags", "stepped back")
	wantMessages(t, next())
	wantMessages(t, a.Query(Query{Since: now, Limit: Keep}), "shared")
}

func TestFloodIsBounded(t *testing.T) {
	testtier.FullOnly(t)
	dir, l := t.TempDir(), New("n1")
	f := l.Load(dir, always, discard)
	l.record(Event{Kind: event.Node, Message: "rare"})
	for i := range rewriteAfter + 2*Keep {
		if l.record(Event{Kind: event.Slow}); i%500 == 0 {
			must(t, f.save())
		}
	}
	if data, _ := os.ReadFile(f.path); bytes.Count(data, []byte("\n")) > rewriteAfter || len(l.TakeUnsent()) != Keep {
		t.Errorf("the file (%d bytes) or the backlog is not bounded", len(data))
	}
	l = New("n1")
	l.Load(dir, always, discard)
	wantMessages(t, l.Query(Query{Kinds: []event.Kind{event.Node}, Limit: 1}), "rare")
	if n := len(l.kinds[event.Slow]); n != Keep || !l.Query(Query{Limit: Keep}).Truncated {
		t.Errorf("got %d events, want %d and a truncated page", n, Keep)
	}
}

func TestFileRecovers(t *testing.T) {
	golden, err := os.ReadFile("../../../../../testdata/golden/v5/events.log")
	must(t, err)
	dir, l, enabled := t.TempDir(), New("n1"), false
	torn := string(golden) + "\x00\x00\n{}\n{\"time\":"
	must(t, os.WriteFile(dir+"/events.log", []byte(torn), 0o600))
	f := l.Load(dir, func() bool { return enabled }, discard)
	for _, want := range []string{torn, string(golden)} {
		must(t, f.save())
		if got, _ := os.ReadFile(f.path); string(got) != want {
			t.Fatalf("enabled=%v: got %q, want %q", enabled, got, want)
		}
		enabled = true
	}
	must(t, os.Remove(f.path))
	if l.record(Event{Kind: event.Disk, Message: "retried"}); f.save() == nil {
		t.Fatal("appended to a missing file")
	}
	must(t, f.save())
	l = New("n1")
	l.Load(dir, always, discard)
	wantMessages(t, l.Query(Query{Limit: Keep}), "node is down", "retried")
}

// TestSavesResumeAfterHang checks that the file gets the events of a hang once the disk responds again.
func TestSavesResumeAfterHang(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, l, hung := t.TempDir(), New("n1"), make(chan bool)
		go l.Load(dir, func() bool { return !<-hung }, discard).Run(t.Context())
		record := func(message string) {
			l.record(Event{Kind: event.Node, Message: message})
			time.Sleep(time.Minute)
		}
		record("before")
		record("during")
		close(hung)
		synctest.Wait()
		record("after")
		saved := New("n1")
		saved.Load(dir, always, discard)
		wantMessages(t, saved.Query(Query{Limit: Keep}), "before", "during", "after")
	})
}

// TestHungSaveDoesNotDelayStop hangs a save. Events must still be recorded, and Run must end with its context.
func TestHungSaveDoesNotDelayStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, hung := New("n1"), make(chan bool)
		defer close(hung)
		f := l.Load(t.TempDir(), func() bool { return <-hung }, discard)
		l.record(Event{Kind: event.Node, Message: "before"})
		time.AfterFunc(time.Second, func() { l.record(Event{Kind: event.Node, Message: "during"}) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		began := time.Now()
		f.Run(ctx)
		if took := time.Since(began); took != time.Minute {
			t.Errorf("Run took %v, want a minute", took)
		}
		wantMessages(t, l.Query(Query{Limit: Keep}), "before", "during")
	})
}
