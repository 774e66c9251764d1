package apply

import (
	"encoding/json"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// TestNameOfChange checks that a change shows its path as other commands do, and that JSON keeps the released escapes.
func TestNameOfChange(t *testing.T) {
	for path, want := range map[string]struct{ text, json string }{
		"/v/a":       {`/v/a`, `/v/a`},
		"/v/a b":     {`"/v/a b"`, `"/v/a b"`},
		"/v/a\n\xe9": {`"/v/a\n\xe9"`, `/v/a\012\351`},
		`/v/a\b`:     {`"/v/a\\b"`, `/v/a\134b`},
	} {
		const selector = " (each_child=true)"
		c := &Change{Action: Create, Kind: "quota", Name: quotaName(api.Quota{Path: path, Kind: api.QuotaEachChild})}
		if got := c.String(); got != "+ quota "+want.text+selector {
			t.Errorf("%q: got the text %s", path, got)
		}
		var decoded struct{ Name string }
		data, err := json.Marshal(c)
		if err != nil || json.Unmarshal(data, &decoded) != nil || decoded.Name != want.json+selector {
			t.Errorf("%q: got %s, %v", path, data, err)
		}
	}
}
