package lint

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	link     = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading  = regexp.MustCompile(`(?m)^#+ (.*)$`)
	fenced   = regexp.MustCompile("(?s)```.*?```")
	notInID  = regexp.MustCompile(`[^a-z0-9 _-]`)
	packaged = regexp.MustCompile(`^(README\.md|CHANGELOG\.md|LICENSE|docs/.*|conf/.*\.(yaml|json|service))$`) // see tools/dist/build.sh
)

func readPage(t *testing.T, path string) string {
	text, err := os.ReadFile(filepath.Join("../..", path))
	if err != nil {
		t.Error(err)
	}
	return fenced.ReplaceAllString(string(text), "")
}

func hasAnchor(page, anchor string) bool {
	for _, m := range heading.FindAllStringSubmatch(page, -1) {
		if strings.ReplaceAll(notInID.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-") == anchor {
			return true
		}
	}
	return false
}

// TestLinks checks that each relative link of the manual, and of the README of package node, leads
// to a file that the packages contain, and to a heading in it.
func TestLinks(t *testing.T) {
	pages, _ := filepath.Glob("../../docs/*.md")
	devPages, _ := filepath.Glob("../../docs/dev/*.md")
	if len(pages) == 0 || len(devPages) == 0 {
		t.Fatal("found no pages")
	}
	pages = append(pages, devPages...)
	for _, page := range append(pages, "../../README.md", "../../cmd/hawser/internal/server/node/README.md") {
		page = strings.TrimPrefix(page, "../../")
		for _, m := range link.FindAllStringSubmatch(readPage(t, page), -1) {
			if strings.Contains(m[1], "://") {
				continue
			}
			target := page
			file, anchor, _ := strings.Cut(m[1], "#")
			if file != "" {
				target = filepath.Join(filepath.Dir(page), file)
			}
			if text := readPage(t, target); !packaged.MatchString(target) {
				t.Errorf("%s links to %s, which the packages lack: give its path as code instead", page, target)
			} else if anchor != "" && !hasAnchor(text, anchor) {
				t.Errorf("%s links to %s, but there is no such heading", page, m[1])
			}
		}
	}
}

// TestExamplesSquashRoot checks that no example trusts root on a network or on hosts that match a wildcard.
// The only exception is the description of an open cluster's export.
func TestExamplesSquashRoot(t *testing.T) {
	wide := regexp.MustCompile(`\S*(/\d+|[*@]\S*)\([^)]*no_root_squash[^)]*\)`)
	for _, pattern := range []string{"README.md", "docs/*.md", "docs/dev/*.md", "conf/*.yaml", "conf/*/*.yaml", "conf/*/*/*.yaml"} {
		files, _ := filepath.Glob("../../" + pattern) // the patterns are valid
		if len(files) == 0 {
			t.Errorf("no file matches %s", pattern)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, rule := range wide.FindAllString(string(text), -1) {
				if rule != "*(rw,no_root_squash,insecure)" || filepath.Base(file) != "exports.md" {
					t.Errorf("%s has the export rule %s", file, rule)
				}
			}
		}
	}
}

// TestInstallationsAgree checks that the manual installs a cluster with the README's commands, which tools/systemdtest runs.
func TestInstallationsAgree(t *testing.T) {
	commands := func(page, title string) []string {
		text, err := os.ReadFile(filepath.Join("../..", page))
		if err != nil {
			t.Fatal(err)
		}
		_, section, _ := strings.Cut(string(text), "\n## "+title+"\n")
		section, _, _ = strings.Cut(section, "\n## ")
		return fenced.FindAllString(section, -1)
	}
	want := commands("README.md", "Install a cluster")
	got := commands("docs/install.md", "Forming a cluster")
	if len(want) == 0 || !slices.Equal(got, want) {
		t.Errorf("docs/install.md has the commands\n%q\nbut README.md has\n%q", got, want)
	}
}
