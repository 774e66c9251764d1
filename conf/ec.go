package conf

import "time"

// EC sets when and how fast blobs are erasure-coded, and the rate of class conversions.
type EC struct {
	After time.Duration `conf:"after" desc:"time before a replicated blob in an erasure-coded class is encoded; writes of 1 MiB or more are encoded at once" min:"1s" max:"720h"`
	Every time.Duration `conf:"every" desc:"interval between scans for data to encode or convert" min:"100ms" max:"1h"`
	Rate  Size          `conf:"rate" reload:"true" kind:"rate" desc:"conversion limit per volume, in bytes per second, before replication and parity; 0: 100MiB, and other front-ends help at that rate when encoding falls behind" auto:"true" min:"1MiB" max:"100GiB"`
}

// defaultEC returns settings with which the speed of encoding follows the size of the cluster.
func defaultEC() EC {
	return EC{After: time.Hour, Every: 10 * time.Second}
}
