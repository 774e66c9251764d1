// Package textfile turns the bytes of the files that users write into text.
package textfile

import (
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode removes a byte order mark, and converts the text to UTF-8 if the mark is that of UTF-16.
// All other bytes stay as they are, because a file name need not be UTF-8.
func Decode(file []byte) string {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), file) // invalid UTF-16 becomes U+FFFD, and is no error
	return string(text)
}

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// Normalize decodes a file, and turns each of its line ends into "\n".
func Normalize(file []byte) string { return lineEnds.Replace(Decode(file)) }
