package problem

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// erasing matches advice to destroy a disk, a data directory or a cluster.
var erasing = regexp.MustCompile("(?i)" + strings.Join([]string{
	`\b(erase|erasing|wipe|reformat|mkfs|start over)\b`,
	`\brm -[a-z]*r[a-z]* +\S`,
	`\bempty(ing)? (it|them|its|their|both|the|that|this|node\.data)\b`,
	`\b(needs?|give \w+ \w+|with) an empty (one|disk|directory|node\.data|data)`,
	`\b(delete|remove|clear|format|discard) (the|that|this|its|their|both|all|each)( \w+)? (directory|directories|claims|node\.data)`,
	`\b(delete|remove|clear|format|discard) (node\.data|groups/)`,
	`\bdelete (it|them) (with --clean|when the cluster)`,
}, "|"))

// reviewed lists each text that erasing matches, by a part of it, with the reason why no data can
// be lost. Any other advice must move a directory aside, or name another one.
var reviewed = map[string]string{
	"Once hawser check --data passes, you can erase that directory": "printed only if the removal found other copies of everything",
	"These commands erase the device":                               "a warning",
	"mkfs.ext4 /dev/mapper/hawser1":                                 "a new disk, before the node first starts",
	"A plain rm -r above a junction":                                "a warning",
	"Do not erase any disk":                                         "a warning",
	"Do NOT empty node.data":                                        "a warning",
	"Do not empty its node.data":                                    "a warning",
	"Never delete groups/":                                          "a warning",
	"If the client has not entered a junction yet":                  "a warning",
	"Use and delete the claims in each":                             "the rights of a token",
	"the new node, which has an empty node.data":                    "a new node has no data",
	"Never erase a disk":                                            "a warning",
	"delete it with --clean":                                        "hawser dev makes clusters for practice",
	"empty it with hawser volume move":                              "a pool is emptied by moving its volumes",
	"to resume it, or remove that directory":                        "a partial copy of a backup",
	"you can delete that directory at any time":                     "the disk cache",
	"Mount again to empty the client's cache":                       "a cache",
	"once hawser check --data passes":                               "the check has read every copy",
}

// TestNoAdviceToErase reads every string of the product, the manual and the chart. None may advise
// erasing data, unless it has been reviewed to depend on another copy.
func TestNoAdviceToErase(t *testing.T) {
	used := map[string]bool{}
	for file, texts := range productTexts(t) {
		for _, text := range texts {
			text = strings.ReplaceAll(text, "`", "")
			if !erasing.MatchString(text) {
				continue
			}
			known := false
			for part := range reviewed {
				if strings.Contains(text, part) {
					known, used[part] = true, true
				}
			}
			if !known {
				t.Errorf("%s may advise erasing data: %s", file, text)
			}
		}
	}
	for part := range reviewed {
		if !used[part] {
			t.Errorf("no text has the reviewed part %q", part)
		}
	}
}

var (
	notProduct  = regexp.MustCompile(`^(\.|bin$|tools$|testdata$|testutil$|vfstest$|contributing\.md$)|_test\.go$`)
	sentenceEnd = regexp.MustCompile(`\. |\n`)
)

// productTexts returns the sentences of each file: those in its strings if it is Go source.
func productTexts(t *testing.T) map[string][]string {
	const root = "../.."
	texts := map[string][]string{}
	err := fs.WalkDir(os.DirFS(root), ".", func(path string, d fs.DirEntry, err error) error {
		skipped := err == nil && path != "." && notProduct.MatchString(d.Name())
		if skipped && d.IsDir() {
			return fs.SkipDir
		}
		ext := filepath.Ext(path)
		if err != nil || skipped || d.IsDir() || !strings.Contains(" .go .md .sh .txt .html .js .json .service .yaml ", " "+ext+" ") {
			return err
		}
		content, err := os.ReadFile(filepath.Join(root, path))
		text := string(content)
		if ext == ".go" {
			text = stringsOf(content)
		}
		texts[path] = sentenceEnd.Split(text, -1)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return texts
}

// stringsOf returns the string literals of Go source, one to a line. It joins those that are added.
func stringsOf(source []byte) string {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), source, nil, 0)
	var b strings.Builder
	previous := token.ILLEGAL
	for _, kind, literal := s.Scan(); kind != token.EOF; _, kind, literal = s.Scan() {
		if kind == token.STRING {
			if previous != token.ADD {
				b.WriteByte('\n')
			}
			b.WriteString(strings.ReplaceAll(literal[1:len(literal)-1], `\n`, " "))
		}
		previous = kind
	}
	return b.String()
}
