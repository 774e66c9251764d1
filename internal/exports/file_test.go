package exports

import (
	"os"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

func format(entries []Entry) (text string) {
	for _, e := range entries {
		text += QuotePath(e.Path) + " " + strings.Join(Texts(e.Rules), " ") + "\n"
	}
	return text
}

func samples(t testing.TB) (texts []string) {
	for _, name := range []string{"testdata/exports", "testdata/exports.yaml"} {
		data, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		text := string(data)
		utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
		if err != nil {
			t.Fatal(err)
		}
		texts = append(texts, text, utf16, strings.TrimSpace(text), "\ufeff"+strings.ReplaceAll(text, "\n", " \r\n"))
	}
	return texts
}

func TestParseFile(t *testing.T) {
	const want = `/main/home 192.0.2.0/24(rw,sync,no_subtree_check) admin.example.com(rw,no_root_squash)
"/main/café data" @lab(ro,all_squash) *.example.com(ro,all_squash,anonuid=150) 2001:db8::/32(sec=krb5p,rw,fsid=7)
"/pub#1" *
`
	for _, text := range samples(t) {
		if entries, err := ParseFile([]byte(text)); err != nil || format(entries) != want {
			t.Errorf("%q: got %v\n%swant\n%s", text, err, format(entries), want)
		}
	}
	if entries, err := ParseFile([]byte("exports: []")); err != nil || len(entries) > 0 {
		t.Errorf("empty list: got %v, %v", entries, err)
	}
}

var badFiles = map[string]string{
	"# only a comment\n":                   "no exports",
	"\\\n":                                 "no exports",
	"/\x00a\x00":                           "line 1: NUL",
	"/a *\n/b host (rw)":                   "line 2: missing client",
	"/a":                                   "line 1: missing client",
	"/a -rw":                               "line 1: missing client",
	"/a a \\\n b \\\n c(rw,bogus)":         `line 3: option "bogus"`,
	"/a a \\\n/b b":                        `line 2: client "/b"`,
	"/a a(rw, sync)":                       "line 1: invalid export rule",
	"/a a(rw),b(rw)":                       "line 1: invalid export rule",
	"\n\"/a b *":                           "line 2: missing closing quote",
	"a *":                                  "line 1: invalid path",
	"/a/../b *":                            "line 1: invalid path",
	"/a h(ro)\n/a/ H(rw)":                  "line 2: client h appears twice",
	"/a 192.0.2.300":                       "invalid IP address",
	"/a 192.0.2.0/33":                      "invalid prefix",
	"/a 192.0.2.0/":                        "invalid prefix",
	"/a 192.0.2.0/255.0.255.0":             "invalid prefix",
	"/a 192.0.2.*":                         "not addresses",
	"/a gpu[0-9":                           "syntax error",
	"/a @-s":                               "expected an address",
	"/a gss/krb5":                          "sec=krb5",
	"/a *(sec=)":                           "expected none",
	"/a *(xprtsec=ssl)":                    "expected none",
	"/a *(anonuid=4294967296)":             "32-bit",
	"/a *(limit_users=7)":                  "needs max_user",
	"/a *(max_user_ops=1,limit_users=bob)": "numeric user ids",
	"/a *(max_ops=0)":                      "positive",
	"/a *(max_bandwidth=100)":              "at least",
	"/a *(refer=/b@h)":                     "not supported",
	"exports:":                             "line 1: exports must be a list",
	"exports: []\n---\nexports: []":        "line 2: second YAML document",
	"---\n":                                "no exports",
	"```yaml\nexports: []\n```":            "line 1: invalid YAML: Markdown code fence",

	"exports:\n- path: /a\n  client: h":             `line 3: unknown or repeated key "client"`,
	"exports:\n- path: /a":                          "line 2: missing client",
	"exports:\n- clients: h":                        `line 2: missing key "path"`,
	"exports:\n- path: /a\n  clients: *(rw)":        "line 3: invalid YAML: a value that starts with * or @ needs quotes",
	"exports:\n- path: /a\n  clients: [@lab]":       "line 3: invalid YAML: a value that starts with * or @ needs quotes",
	"exports:\n- path: /a\n  clients: [h(rw,sync)]": "line 3: invalid export rule",
	"exports:\n- path: /a\n  clients: [~]":          "line 3: expected a string",
	"exports:\n- path: /\xe9":                       "line 2: invalid YAML: unsupported encoding",
}

func TestBadFiles(t *testing.T) {
	for text, want := range badFiles {
		if entries, err := ParseFile([]byte(text)); err == nil || entries != nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, %v; want an error with %q", text, entries, err, want)
		}
	}
}

func TestOptions(t *testing.T) {
	const rest = ",secure,anonuid=65534,anongid=65534,xprtsec=none:tls:mtls"
	for text, want := range map[string]string{
		"*":                                             "ro,root_squash,no_all_squash" + rest,
		"*(ro,rw,,no_root_squash,all_squash)":           "rw,no_root_squash,all_squash" + rest,
		"*(rw,sec=krb5p,sec=sys,ro,all_squash)":         "sec=krb5p,rw,root_squash,no_all_squash,sec=sys,ro,root_squash,all_squash" + rest,
		"*(limit_users=7:9,max_user_ops=5)":             "ro,root_squash,no_all_squash" + rest + ",max_user_ops=5,limit_users=7:9",
		"*(max_bandwidth=1MiB/s,max_ops=5)":             "ro,root_squash,no_all_squash" + rest + ",max_bandwidth=1048576,max_ops=5",
		"*(insecure,anonuid=-2,anongid=7,xprtsec=mtls)": "ro,root_squash,no_all_squash,insecure,anonuid=4294967294,anongid=7,xprtsec=mtls",
	} {
		if r, err := ParseRule(text); err != nil || r.Options.String() != want {
			t.Errorf("%s: got %s, %v; want %s", text, &r.Options, err, want)
		}
	}
}

// FuzzParseFile checks that every accepted rule can be loaded from its stored form, and
// that a listing parses to the same exports.
func FuzzParseFile(f *testing.F) {
	for _, text := range samples(f) {
		f.Add(text)
	}
	for text := range badFiles {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		entries, err := ParseFile([]byte(text))
		if err != nil || len(entries) == 0 {
			return
		}
		for _, e := range entries {
			for _, r := range e.Rules {
				got, err := ParseRule(r.String())
				if err != nil || got.kind != r.kind || got.network != r.network || got.Options.String() != r.Options.String() {
					t.Fatalf("stored rule %s loads as %s, %v", r, got, err)
				}
			}
		}
		if again, err := ParseFile([]byte(format(entries))); err != nil || format(again) != format(entries) {
			t.Fatalf("listing %q parses as %q, %v", format(entries), format(again), err)
		}
	})
}
