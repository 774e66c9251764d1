package cli

import (
	"strings"
	"testing"
)

func TestParseMinCopies(t *testing.T) {
	for value, want := range map[string]string{"default": "copies=3\n", "1": " min_copies=1\n", "3": " min_copies=3\n"} {
		class, err := parseClass("/main", []string{"copies=3", "min_copies=" + value})
		var out strings.Builder
		writeClass(&out, class)
		if err != nil || class.MinCopies == nil || !strings.HasSuffix(out.String(), want) {
			t.Errorf("min_copies=%s: got %q, %v, want %q", value, &out, err, want)
		}
	}
	for _, value := range []string{"", "0", "4", "-1", "two"} {
		if _, err := parseClass("/main", []string{"min_copies=" + value}); err == nil {
			t.Errorf("min_copies=%s was accepted", value)
		}
	}
}
