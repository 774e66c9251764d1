package exports

import (
	"strings"
	"testing"
)

// TestLevel8Options parses each option of level 8 in a rule, as a default of a line and in YAML. It must print
// in a form that parses to the same options, and must be recognized as new even if it restates the default.
func TestLevel8Options(t *testing.T) {
	const defaults = "ro,root_squash,no_all_squash,secure,anonuid=65534,anongid=65534,xprtsec=none:tls:mtls"
	for _, c := range []struct{ written, printed, name string }{
		{"ro", "", ""},
		{"max_user_ops=5", ",max_user_ops=5", ""},
		{"self_service", ",self_service", "self_service"},
		{"no_self_service", "", "no_self_service"},
		{"self_service,no_self_service", "", "self_service"},
		{"audit=none", "", "audit"},
		{"audit=changes", ",audit=changes", "audit"},
		{"audit=changes,audit=access", ",audit=access", "audit"},
		{"total_bandwidth=2MiB/s", ",total_bandwidth=2097152", "total_bandwidth"},
		{"total_ops=7,max_ops=3", ",max_ops=3,total_ops=7", "total_ops"},
		{"total_user_bandwidth=1MB", ",total_user_bandwidth=1000000", "total_user_bandwidth"},
		{"limit_users=7:9,total_user_ops=5", ",total_user_ops=5,limit_users=7:9", "total_user_ops"},
	} {
		for _, file := range []string{"/a *(OPTIONS)", "/a -OPTIONS *", "exports:\n- path: /a\n  clients: ['*(OPTIONS)']"} {
			file = strings.Replace(file, "OPTIONS", c.written, 1)
			entries, err := ParseFile([]byte(file))
			if err != nil {
				t.Fatalf("%q: %v", file, err)
			}
			r := entries[0].Rules[0]
			printed := r.Options.String()
			if printed != defaults+c.printed || r.Level8Option() != c.name {
				t.Errorf("%q prints as %s, and its new option is %q", file, printed, r.Level8Option())
			}
			again, err := ParseRule("*(" + printed + ")")
			if err != nil || again.Options.String() != printed {
				t.Errorf("%s parses to %s, %v", printed, &again.Options, err)
			}
		}
	}
}

// TestBadLevel8Options gives the options of level 8 wrong values. The error must say what is expected.
func TestBadLevel8Options(t *testing.T) {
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

// TestLevel9Options checks that both forms of silly_rename count as new, and that the option is printed only if it is on.
func TestLevel9Options(t *testing.T) {
	for written, want := range map[string]string{"self_service": "", "silly_rename": "silly_rename", "no_silly_rename": "no_silly_rename"} {
		r, err := ParseRule("*(" + written + ")")
		if err != nil {
			t.Fatal(err)
		}
		if got := r.Level9Option(); got != want {
			t.Errorf("the new option of %s is %q", r, got)
		}
		if printed := r.Options.String(); strings.Contains(printed, "silly_rename") != (written == "silly_rename") {
			t.Errorf("%s prints as %s", r, printed)
		}
	}
}
