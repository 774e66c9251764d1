package bytename

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
)

func TestEscape(t *testing.T) {
	if got, want := Escape("caf\xe9 café \ufffd"), "caf\\xe9 café \ufffd"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestQuoteAttr(t *testing.T) {
	var out strings.Builder
	log := slog.New(slog.NewJSONHandler(&out, &slog.HandlerOptions{ReplaceAttr: QuoteAttr}))
	log.Info("m", "path", "caf\xe9", "err", errors.New("\xff"), "valid", "café")
	if want := `"path":"\"caf\\xe9\"","err":"\"\\xff\"","valid":"café"`; !strings.Contains(out.String(), want) {
		t.Errorf("got %s, want %s in it", &out, want)
	}
}
