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
