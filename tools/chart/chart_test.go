package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const page = "../../docs/performance.md"

// TestChartIsCurrent checks that the README's chart has the figures of the manual.
func TestChartIsCurrent(t *testing.T) {
	want, err := chartOf(page)
	if err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile("../../docs/cephfs.svg")
	if err != nil || string(got) != want {
		t.Errorf("docs/cephfs.svg is not current (%v): run go generate ./tools/chart", err)
	}
}

// TestChangedTable checks that no figure of the manual is drawn under another workload's name.
func TestChangedTable(t *testing.T) {
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	for before, after := range map[string]string{
		"mkdir; rename":     "rename; mkdir",
		"; `rand-read`":     "",
		"| Hawser / CephFS": "| Ratio",
	} {
		_, err := publishedRatios(strings.ReplaceAll(string(text), before, after))
		if err == nil {
			t.Errorf("the table is accepted with %q in place of %q", after, before)
		}
	}
}

// TestMeasuredChart draws a run in which Hawser has a quarter of the rate in mkdir, and four times
// the rate otherwise. A run that lacks a workload has no chart.
func TestMeasuredChart(t *testing.T) {
	var lines string
	measured := slices.DeleteFunc(slices.Clone(workloads), func(w workload) bool { return w.measured == "" })
	for _, w := range measured {
		value := 4.0
		if w.label == "mkdir" {
			value = 0.25
		}
		lines += fmt.Sprintf("TestAgainst%s\t%.2f\n", w.measured, value)
	}
	file := filepath.Join(t.TempDir(), "cephfs.tsv")
	if err := os.WriteFile(file, []byte(lines), 0o644); err != nil {
		t.Fatal(err)
	}
	svg, err := chartOf(file)
	if err != nil {
		t.Fatal(err)
	}
	for want, count := range map[string]int{`mkdir</text><rect x="290.0"`: 1, `<rect x="555.0"`: len(measured) - 1, `width="265.0"`: len(measured), ">0.25<": 1} {
		if got := strings.Count(svg, want); got != count {
			t.Errorf("the chart has %s %d times, want %d:\n%s", want, got, count, svg)
		}
	}
	_, withoutFirst, _ := strings.Cut(lines, "\n")
	if _, err := measuredRatios(withoutFirst); err == nil {
		t.Error("a run without its first workload is accepted")
	}
}

// TestReadmeCountsTheBars checks the README's summary of the chart. A difference under 20% counts as level.
func TestReadmeCountsTheBars(t *testing.T) {
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	ratios, err := publishedRatios(string(text))
	if err != nil {
		t.Fatal(err)
	}
	faster, slower := 0, 0
	for _, r := range ratios {
		switch {
		case r.value >= 1.2:
			faster++
		case r.value <= 0.8:
			slower++
		}
	}
	want := fmt.Sprintf("faster in %d of these %d tests, level in %d, and slower in %d.", faster, len(ratios), len(ratios)-faster-slower, slower)
	readme, err := os.ReadFile("../../README.md")
	if err != nil || !strings.Contains(string(readme), want) {
		t.Errorf("README.md does not say that Hawser is %q (%v)", want, err)
	}
}
