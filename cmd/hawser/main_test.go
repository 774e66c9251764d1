package main

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// TestReleaseNumber checks that the program, the Helm chart and the manual have the number in VERSION.
func TestReleaseNumber(t *testing.T) {
	number := buildVersion()
	series := regexp.MustCompile(`^(\d+\.\d+)\.\d+$`).FindStringSubmatch(number)
	if series == nil {
		t.Fatalf("the program has the version %q, but Helm needs one such as 1.2.0", number)
	}
	for file, want := range map[string]string{
		"conf/kubernetes/chart/Chart.yaml": fmt.Sprintf("\nversion: %s\nappVersion: %[1]s\n", number),
		"docs/upgrading.md":                fmt.Sprintf("release %s has level %d, which this manual describes", series[1], cluster.NewestLevel),
	} {
		text, err := os.ReadFile("../../" + file)
		if err != nil || !strings.Contains(string(text), want) {
			t.Errorf("%s lacks %q (%v): run `make generate` for the chart, and edit the manual", file, want, err)
		}
	}
}
