package api

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// TestRolesAreReviewed compares the calls that each role may make with testdata/roles.txt, so that a
// changed tag cannot widen a role unnoticed. Edit that file by hand.
func TestRolesAreReviewed(t *testing.T) {
	text, err := os.ReadFile("testdata/roles.txt")
	if err != nil {
		t.Fatal(err)
	}
	reviewed := strings.Split(strings.TrimSpace(string(text)), "\n")
	var allowed []string
	for _, r := range Routes {
		for _, role := range Roles {
			if role.allows(r) {
				allowed = append(allowed, fmt.Sprintf("%s %s %s", role, r.Method, r.Path))
			}
		}
	}
	for _, line := range allowed {
		if !slices.Contains(reviewed, line) {
			t.Errorf("%q is allowed: if the role is meant to make that call, add the line to testdata/roles.txt", line)
		}
	}
	for _, line := range reviewed {
		if !slices.Contains(allowed, line) {
			t.Errorf("%q is no longer allowed: if no command of the last release needs that call, delete the line from testdata/roles.txt", line)
		}
	}
}
