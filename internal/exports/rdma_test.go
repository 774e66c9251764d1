package exports

import (
	"slices"
	"testing"
)

func TestRDMAOptions(t *testing.T) {
	parse := func(options string) Rule {
		r, err := ParseRule("10.0.0.0/24(" + options + ")")
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	for options, want := range map[string]string{
		"": "rdma", "rw": "rw,rdma", "sec=krb5:sys": "sec=krb5:sys,rdma",
		"rdma": "rdma", "no_rdma": "no_rdma", "insecure": "insecure", "sec=krb5": "sec=krb5", "xprtsec=tls": "xprtsec=tls",
	} {
		table := Table{Exports: []Export{{Rules: []Rule{parse(options)}}}}
		list, notices, err := table.WriteOutRDMA()
		if err != nil {
			t.Fatal(err)
		}
		if got := Texts(list[0].Rules); !slices.Equal(got, []string{parse(want).String()}) || (len(notices) > 0) != (options != want) {
			t.Errorf("%s became %s with the notices %q", options, got, notices)
		}
	}
	ascending := []Rule{parse("rw,no_rdma"), parse("rw"), parse("rw,rdma")}
	for i, wider := range ascending[1:] {
		if stricter := ascending[i]; wider.Options.within(&stricter.Options) || !stricter.Options.within(&wider.Options) {
			t.Errorf("%s does not count as stricter than %s", stricter, wider)
		}
	}
}
