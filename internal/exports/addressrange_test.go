package exports

import (
	"slices"
	"testing"
)

// TestAddressRanges checks that a new range is refused, and that a stored one stays and gets a notice.
func TestAddressRanges(t *testing.T) {
	for client, isRange := range map[string]bool{
		"10.0.0.5-10.0.0.9": true, "10.0.0.5-9": true, "10.0.0.5": false, "10-0-0-5": false, "10.0.0.5-a.example.com": false, "ip-10.0.0.5": false,
		"gpu[01-16]": true, "gpu[8-12].example.com": true, "r[1-4]n[001-128]": true,
		"gpu[0-9]": false, "gpu[1-35-7]": false, "gpu[016]": false,
	} {
		rule, err := ParseRule(client + "(rw)")
		if err != nil {
			t.Fatalf("%s could not be loaded: %v", client, err)
		}
		rules := []Rule{rule}
		if err := RefuseNewRanges(rules, slices.Values([]string{"*", client + "9(rw)"})); (err != nil) != isRange {
			t.Errorf("new %s: got %v", client, err)
		}
		if err := RefuseNewRanges(rules, slices.Values([]string{client + "(ro)"})); err != nil {
			t.Errorf("stored %s: got %v", client, err)
		}
		if notice := RangeNotice(Export{Rules: rules}); (notice != "") != isRange {
			t.Errorf("%s has the notice %q", client, notice)
		}
	}
}
