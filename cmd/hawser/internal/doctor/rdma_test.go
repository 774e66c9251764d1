package doctor

import (
	"errors"
	"testing"

	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/memverbs"
)

func TestRDMA(t *testing.T) {
	var fabric memverbs.Fabric
	c := conf.Default()
	expect(t, checkRDMA(c, &fabric))
	c.Listen.RDMA = []string{"0.0.0.0:20049"}
	expect(t, checkRDMA(c, &fabric))
	fabric.SetFault(errors.New("no device"))
	expect(t, checkRDMA(c, &fabric), "warning would serve only TCP: no device")
}
