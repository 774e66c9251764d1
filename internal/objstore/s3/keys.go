package s3

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"unicode"

	"github.com/hawserfs/hawser/internal/textfile"
)

// Keys are S3 credentials.
type Keys struct{ Access, Secret, Token string }

// LookupKeys takes credentials from variables with the names that AWS's tools use.
func LookupKeys(get func(name string) string) (Keys, error) {
	value := func(name string) string { return strings.TrimSpace(get(name)) }
	k := Keys{value("AWS_ACCESS_KEY_ID"), value("AWS_SECRET_ACCESS_KEY"), value("AWS_SESSION_TOKEN")}
	switch {
	case k.Access == "" || k.Secret == "":
		return Keys{}, errors.New("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY must both be set")
	case strings.ContainsFunc(k.Access+k.Secret+k.Token, func(r rune) bool { return r > unicode.MaxASCII || !unicode.IsPrint(r) }):
		return Keys{}, errors.New("a key contains a character that is not printable ASCII")
	}
	return k, nil
}

var (
	sectionLine = regexp.MustCompile(`^\[\s*(?:profile\s+)?(.*?)\s*\]\s*(?:[#;].*)?$`)
	settingLine = regexp.MustCompile(`^(?:export\s+)?([\w.-]+)\s*[=:]\s*(?:"([^"]*)"|'([^']*)'|(.*?))(?:\s+[#;].*)?$`)
)

// ParseKeys reads an AWS credentials file, or a file of environment variables. An empty
// profile selects the only section, or "default". Errors never quote the file.
func ParseKeys(file []byte, profile string) (Keys, error) {
	text := textfile.Normalize(file)
	if strings.Contains(text, "\x00") {
		return Keys{}, errors.New("not a text file: save it as UTF-8")
	}
	sections, section := map[string]map[string]string{}, "default"
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' || line[0] == ';' {
			continue
		}
		if m := sectionLine.FindStringSubmatch(line); m != nil {
			section = m[1]
			continue
		}
		m := settingLine.FindStringSubmatch(line)
		if m == nil {
			return Keys{}, fmt.Errorf("line %d: expected NAME = VALUE or [PROFILE]", i+1)
		}
		if sections[section] == nil {
			sections[section] = map[string]string{}
		}
		name, value := strings.ToUpper(m[1]), m[2]+m[3]+m[4]
		if old, ok := sections[section][name]; ok && old != value {
			return Keys{}, fmt.Errorf("line %d: the setting already has another value", i+1)
		}
		sections[section][name] = value
	}
	if len(sections) == 1 {
		for only := range sections {
			profile = cmp.Or(profile, only)
		}
	}
	profile = cmp.Or(profile, "default")
	if sections[profile] == nil && len(sections) > 0 {
		return Keys{}, fmt.Errorf("there is no profile %q: choose one with --profile", profile)
	}
	return LookupKeys(func(name string) string { return sections[profile][name] })
}
