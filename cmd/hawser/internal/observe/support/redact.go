package support

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"

	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit"
)

// omitted takes the place of what a bundle must not hold.
const omitted = "[omitted]"

// A redaction replaces the matches of a pattern.
type redaction struct {
	hint        string // is in every match; it saves most searches
	pattern     *regexp.Regexp
	replacement string
}

// after omits everything that follows a phrase.
func after(phrase string) redaction {
	return redaction{phrase, regexp.MustCompile(regexp.QuoteMeta(phrase) + `(?s:.*)`), phrase + omitted}
}

// redactions cover the texts of earlier releases too, which reach a bundle in saved events and from other nodes.
var redactions = []redaction{
	// The query of a URL can be a credential. HideSecrets covers it only for some schemes.
	{"://", regexp.MustCompile(`(://[^\s"?]*\?)[^\s"]+`), "${1}" + omitted},
	// The arguments in a stack trace are the contents of memory.
	{"0x", regexp.MustCompile(`(?m)\((?:0x[0-9a-f]+|[{}, _.?])+\)$`), "(...)"},
	// An error about a setting quotes its value.
	{` is "`, regexp.MustCompile(`\b([a-z]+\.[a-z_]+ is )".*`), "${1}" + omitted},
	// These errors quote addresses.hook or web.token_file, where a mistake can put a command line or the token itself.
	after("addresses.hook cannot run "),
	after("fork/exec "),
	after("security check: cannot check "),
	after("web.token_file: open "),
}

// Redact removes from a text what has the form of a secret, or stands where a secret can be.
func Redact(text string) string {
	text = audit.HideSecrets(text)
	for _, r := range redactions {
		if strings.Contains(text, r.hint) {
			text = r.pattern.ReplaceAllString(text, r.replacement)
		}
	}
	return text
}

var jsonString = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)

// JSON encodes a report, and passes each of its strings through Redact.
func JSON[T any](report T) ([]byte, error) {
	compact, err := json.Marshal(report)
	if err != nil {
		return nil, err
	}
	compact = jsonString.ReplaceAllFunc(compact, func(quoted []byte) []byte {
		var text string
		_ = json.Unmarshal(quoted, &text) // Marshal has written it
		redacted, _ := json.Marshal(Redact(text))
		return redacted
	})
	var out bytes.Buffer
	err = json.Indent(&out, []byte(audit.Printable(string(compact))), "", "  ")
	return append(out.Bytes(), '\n'), err
}
