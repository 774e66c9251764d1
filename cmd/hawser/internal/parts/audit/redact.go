package audit

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"
)

const (
	maxRequest = 64 << 10
	maxText    = 4 << 10
	redacted   = "[redacted]"
)

var (
	secretField = regexp.MustCompile(`(?i)token|secret|password|key`)
	// secretText finds a private key, an encryption key, a token or a URL's password in another argument.
	secretText = regexp.MustCompile(`(?s)-----BEGIN [A-Z ]*PRIVATE KEY.*|hawser(?:1|api)_[\w-]{20,}|hawser-key-1:[\w-]+|://[^/\s:@]*:[^\s@]*@`)
	// The user of a URL can be a token, and its query can be a signature. In s3:// locations, "?" is part of the prefix.
	urlUser  = regexp.MustCompile(`://[^/\s"@]+@`)
	urlQuery = regexp.MustCompile(`(?i)((?:https?|nfs)://[^\s"?]*\?)[^\s"]+`)
)

// HideSecrets replaces the private keys, encryption keys, tokens, and the users, passwords and queries of URLs in a text.
func HideSecrets(text string) string {
	mayMatch := strings.Contains(text, "hawser") || strings.Contains(text, "://") || strings.Contains(text, "-----BEGIN")
	if !mayMatch { // this is much faster than the search
		return text
	}
	text = urlQuery.ReplaceAllString(text, "${1}"+redacted) // first, because a password's match includes the "://"
	text = secretText.ReplaceAllString(text, redacted)
	return urlUser.ReplaceAllString(text, "://"+redacted+"@")
}

// A redactor removes the secrets from one request and from texts that may quote it.
type redactor struct{ secrets []string }

// request returns body without secrets. A malformed or long body becomes a JSON string.
func (r *redactor) request(body []byte) json.RawMessage {
	if len(body) == 0 {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(body))
	d.UseNumber()
	var v any
	if d.Decode(&v) != nil {
		return json.RawMessage(`"[malformed or too large]"`)
	}
	out, _ := json.Marshal(r.value(v, false)) // decoded JSON always encodes
	if len(out) > maxRequest {
		out, _ = json.Marshal(truncate(string(out), maxRequest))
	}
	return out
}

// action returns s without secrets in its URL query, if it has one.
func (r *redactor) action(s string) string {
	if route, raw, ok := strings.Cut(s, "?"); ok {
		query, _ := url.ParseQuery(raw) // handlers ignore malformed parameters too
		for name, values := range query {
			for i, v := range values {
				values[i] = r.value(v, secretField.MatchString(name)).(string)
			}
		}
		s = route + "?" + strings.ReplaceAll(query.Encode(), "%2F", "/")
	}
	return truncate(s, maxText)
}

func (r *redactor) value(v any, secret bool) any {
	switch v := v.(type) {
	case map[string]any:
		for name, field := range v {
			v[name] = r.value(field, secret || secretField.MatchString(name))
		}
	case []any:
		for i := range v {
			v[i] = r.value(v[i], secret)
		}
	case json.Number:
		if secret {
			return redacted
		}
	case string:
		if secret && v != "" {
			r.secrets = append(r.secrets, strings.Fields(v)...) // an error may trim or quote it
			return redacted
		}
		return HideSecrets(v)
	}
	return v
}

func (r *redactor) text(s string) string {
	slices.SortFunc(r.secrets, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	var pairs []string
	for _, secret := range r.secrets {
		pairs = append(pairs, secret, redacted)
	}
	return strings.NewReplacer(pairs...).Replace(HideSecrets(s))
}

func truncate(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	return s[:limit] + "[truncated]"
}

// Printable replaces control and invisible characters with JSON escapes, so that s can
// neither start a line nor control a terminal. Compact JSON keeps its meaning.
func Printable(s string) string {
	var b strings.Builder
	b.Grow(len(s))
	for _, r := range s {
		if unicode.IsPrint(r) {
			b.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	return b.String()
}
