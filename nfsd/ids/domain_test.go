package ids

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
)

// records is a resolver with one answer for each name.
type records map[string]string

func (r records) LookupCNAME(_ context.Context, host string) (string, error) {
	if r[host] == "" {
		return "", &net.DNSError{IsNotFound: true}
	}
	return r[host], nil
}

func (r records) LookupTXT(ctx context.Context, name string) ([]string, error) {
	text, err := r.LookupCNAME(ctx, name)
	if err != nil {
		return nil, err
	}
	return []string{text}, nil
}

// TestDefaultDomain gives a machine each source of the domain that rpc.idmapd knows. The one that
// rpc.idmapd prefers must be chosen.
func TestDefaultDomain(t *testing.T) {
	named := records{"n1": "n1.hpc.example.org."}
	published := records{"n1": "n1.hpc.example.org.", "_nfsv4idmapdomain.hpc.example.org.": "example.org"}
	for _, c := range []struct {
		config, dropIn, host string
		dns                  records
		want                 string
	}{
		{"", "", "n1", nil, "localdomain"},
		{"", "", "n1", records{"n1": "n1."}, "localdomain"},
		{"", "", "n1.example.com", nil, "example.com"},
		{"", "", "n1", named, "hpc.example.org"},
		{"", "", "n1", published, "example.org"},
		{"[General]\n# Domain = old\n[Mapping]\nDomain = other\n", "", "n1", named, "hpc.example.org"},
		{"[ general ]\r\n domain = \"lab\" # ours\r\n", "", "n1", published, "lab"},
		{"[General]\nDomain=lab", "[General]\nDomain = site\n", "n1", published, "site"},
	} {
		config := filepath.Join(t.TempDir(), "idmapd.conf")
		err := errors.Join(os.WriteFile(config, []byte(c.config), 0o600), os.Mkdir(config+".d", 0o700),
			os.WriteFile(config+".d/site.conf", []byte(c.dropIn), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		if got, _ := defaultDomain(t.Context(), config, c.host, c.dns); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
