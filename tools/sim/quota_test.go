package sim

import (
	"testing"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func TestQuotas(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, Config{Quotas: true, Pack: true})
}
