package audit

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
)

func TestEventsHaveNoSecrets(t *testing.T) {
	var text strings.Builder
	log := slog.New(slog.NewTextHandler(&text, nil))
	l := New(t.TempDir(), log).WithEvents(log)
	for _, caller := range []*Caller{Self(), nil} {
		_ = l.Record(caller, "POST /v1/cluster/join", []byte(`{"token":"sesame"}`), func() error { return errors.New("bad token sesame") })
	}
	if got := text.String(); strings.Count(got, "event=admin") != 1 || strings.Contains(got, "sesame") {
		t.Errorf("want one event without the token, got %s", got)
	}
}

func TestChangesAreDescribedInWords(t *testing.T) {
	l := New(t.TempDir(), slog.New(slog.DiscardHandler))
	l.NameActions(func(string) string { return "create backup" })
	got := Entry{Action: "POST /v1/backups?path=/a", Request: []byte(`{"every_ns":604800000000000,"full":false,"mode":504,"rate":1048576,"x":{"keep":3}}`)}.Describe(l.name)
	if want := "create backup: path=/a every=7d mode=0770 rate=1MiB keep=3"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestDryRunIsNoEvent(t *testing.T) {
	var text strings.Builder
	log := slog.New(slog.NewTextHandler(&text, nil))
	l := New(t.TempDir(), log).WithEvents(log)
	for _, request := range []string{`{"dry_run":true}`, `{"dry_run":false}`} {
		_ = l.Record(Self(), "POST /v1/exports", []byte(request), func() error { return nil })
	}
	if got := text.String(); strings.Count(got, "administrative change") != 1 || strings.Contains(got, "true") {
		t.Errorf("want one event, for the real change, got %s", got)
	}
}
