package exports

import (
	"strings"
	"testing"
)

// TestOptionsPrint parses options in a rule, as a default of a line and in YAML. Each must print
// only if it is not the default, and parse again.
func TestOptionsPrint(t *testing.T) {
	const defaults = "ro,root_squash,no_all_squash,secure,anonuid=65534,anongid=65534,xprtsec=none:tls:mtls"
	for _, c := range []struct{ written, printed string }{
		{"ro", ""},
		{"max_user_ops=5", ",max_user_ops=5"},
		{"self_service", ",self_service"},
		{"no_self_service", ""},
		{"self_service,no_self_service", ""},
		{"silly_rename", ""},
		{"no_silly_rename", ""},
		{"audit=none", ""},
		{"audit=changes", ",audit=changes"},
		{"audit=changes,audit=access", ",audit=access"},
		{"total_bandwidth=2MiB/s", ",total_bandwidth=2097152"},
		{"total_ops=7,max_ops=3", ",max_ops=3,total_ops=7"},
		{"total_user_bandwidth=1MB", ",total_user_bandwidth=1000000"},
		{"limit_users=7:9,total_user_ops=5", ",total_user_ops=5,limit_users=7:9"},
	} {
		for _, file := range []string{"/a *(OPTIONS)", "/a -OPTIONS *", "exports:\n- path: /a\n  clients: ['*(OPTIONS)']"} {
			file = strings.Replace(file, "OPTIONS", c.written, 1)
			entries, err := ParseFile([]byte(file))
			if err != nil {
				t.Fatalf("%q: %v", file, err)
			}
			r := entries[0].Rules[0]
			printed := r.Options.String()
			if printed != defaults+c.printed {
				t.Errorf("%q prints as %s", file, printed)
			}
			again, err := ParseRule("*(" + printed + ")")
			if err != nil || again.Options.String() != printed {
				t.Errorf("%s parses to %s, %v", printed, &again.Options, err)
			}
		}
	}
}

// TestBadOptionValues gives options wrong values. The error must say what is expected.
func TestBadOptionValues(t *testing.T) {
	for option, want := range map[string]string{
		"self_service=yes":          "unknown option",
		"audit":                     "unknown option",
		"audit=":                    "none, changes or access",
		"audit=all":                 "none, changes or access",
		"total_bandwidth=100":       "at least 64KiB",
		"total_user_bandwidth=fast": "at least 64KiB",
		"total_ops=0":               "positive",
		"total_user_ops=-1":         "positive",
		"total_ops=5,limit_users=7": "limit_users needs",
	} {
		_, err := ParseRule("*(" + option + ")")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want an error with %q", option, err, want)
		}
	}
}
