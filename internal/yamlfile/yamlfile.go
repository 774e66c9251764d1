// Package yamlfile parses the YAML files that users write, with errors that name the line.
package yamlfile

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/hawserfs/hawser/internal/textfile"
)

// A LineError is an error at a line of a file.
type LineError struct {
	File string // empty if the caller names the file
	Line int
	Err  error
}

func (e *LineError) Error() string {
	if e.File == "" {
		return fmt.Sprintf("line %d: %v", e.Line, e.Err)
	}
	return fmt.Sprintf("%s:%d: %v", e.File, e.Line, e.Err)
}

func (e *LineError) Unwrap() error { return e.Err }

// Parse returns the root of the only YAML document in a file, or nil if there is none. Its errors are LineErrors.
func Parse(file string, data []byte) (root *yaml.Node, _ error) {
	text := textfile.Normalize(data)
	decoder := yaml.NewDecoder(strings.NewReader(text))
	for {
		var doc yaml.Node
		switch err := decoder.Decode(&doc); {
		case errors.Is(err, io.EOF):
			return root, nil
		case err != nil:
			return nil, syntaxError(file, text, err)
		case len(doc.Content) == 0 || IsNull(doc.Content[0]):
		case root != nil:
			return nil, &LineError{file, doc.Line, errors.New("second YAML document: remove the --- line, or split the file")}
		default:
			root = doc.Content[0]
		}
	}
}

// IsNull reports whether n is null or empty.
func IsNull(n *yaml.Node) bool { return n.Kind == yaml.ScalarNode && n.Tag == "!!null" }

// Resolve returns the target of an alias, or else n.
func Resolve(n *yaml.Node) *yaml.Node {
	if n.Kind == yaml.AliasNode {
		return n.Alias
	}
	return n
}

// Text returns a scalar as it is written, or its bytes if it is !!binary. An error continues
// a sentence that starts with the key.
func Text(n *yaml.Node) (text string, err error) {
	switch {
	case n.Kind != yaml.ScalarNode:
		return "", errors.New("must be a single value")
	case !strings.HasPrefix(n.Tag, "!!"):
		return "", fmt.Errorf("has the unsupported tag %.80q", n.Tag)
	case IsNull(n) || n.Value == "":
		return "", errors.New("has no value")
	case n.Tag != "!!binary":
		return n.Value, nil
	case n.Decode(&text) != nil:
		return "", errors.New("is not valid base64")
	}
	return text, nil
}

var (
	parserMessage = regexp.MustCompile(`(?s)^(?:yaml: )?(?:line (\d+): )?(.*)`)
	unknownAnchor = regexp.MustCompile(`^unknown anchor '(.*)'`)

	commonMistakes = []struct {
		line  *regexp.Regexp
		cause string
	}{
		{regexp.MustCompile(`^ *\t`), "tab in indentation: use spaces"},
		{regexp.MustCompile(`^[ \w:-]*\x{a0}`), "non-breaking space: use plain spaces"},
		{regexp.MustCompile("^ *```"), "Markdown code fence: remove the ``` lines"},
		{regexp.MustCompile(`[\x00-\x08\x0b\x0c\x0e-\x1f]`), "control character: save the file as UTF-8 text"},
		{regexp.MustCompile(`^[^"'#]*\[[[:xdigit:]]*:[^\]\s]*\]:\d`), `an IPv6 address needs quotes, as in "[fd00::1]:2049"`},
		{regexp.MustCompile(`^[^"'#]*(: |- |[\[,]) *(@|\*($|[^\w-]))`), "a value that starts with * or @ needs quotes"},
		{regexp.MustCompile(`^ *[a-z_]+(:\S| *=)`), "write a setting as KEY: VALUE, with a space after the colon"},
	}
)

// syntaxError adds the file, the line and a likely cause to a parser error. The
// parser often reports the start of the enclosing block, an adjacent line or no line.
func syntaxError(file, text string, err error) error {
	m := parserMessage.FindStringSubmatch(err.Error())
	reported, _ := strconv.Atoi(m[1])
	at := func(line int, cause string) error {
		return &LineError{file, line, fmt.Errorf("invalid YAML: %s", cause)}
	}
	anchor := unknownAnchor.FindStringSubmatch(m[2])
	for i, line := range strings.Split(text, "\n") {
		switch {
		case !utf8.ValidString(line):
			return at(i+1, "unsupported encoding: save the file as UTF-8")
		case anchor != nil && strings.Contains(line, "*"+anchor[1]):
			return at(i+1, m[2])
		case anchor != nil || i+1 < reported-1:
			continue
		}
		for _, mistake := range commonMistakes {
			if mistake.line.MatchString(line) {
				return at(i+1, mistake.cause)
			}
		}
	}
	return at(max(reported, 1), m[2]+": check indentation, quotes and brackets from this line on")
}
