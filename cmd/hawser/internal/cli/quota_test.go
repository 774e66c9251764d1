package cli

import (
	"context"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// A quotaRecorder is a backend that keeps the last request to set a quota.
type quotaRecorder struct{ last api.QuotaRequest }

func (r *quotaRecorder) SetQuota(_ context.Context, req api.QuotaRequest) (api.Quota, error) {
	r.last = req
	return api.Quota{}, nil
}

// TestGraceFlag checks that --grace sets a period, and that none removes it.
func TestGraceFlag(t *testing.T) {
	for text, want := range map[string]time.Duration{"7d": 7 * 24 * time.Hour, "none": 0} {
		var r quotaRecorder
		_, _, err := run("quota", "set", "/main", "--each-group", "--grace", text, "--socket", serveAdmin(t, &r))
		if err != nil || r.last.Kind != api.QuotaEachGroup || r.last.Grace == nil || *r.last.Grace != want {
			t.Errorf("--grace %s: got %+v, %v", text, r.last, err)
		}
	}
}
