package conf

const (
	// fullMemory is the memory, in bytes, that the sizes in Default are meant for.
	fullMemory = 4 << 30
	// minMemorySetting is the least value that all the settings of fitDefaults accept.
	minMemorySetting = 16 << 20
)

// fitDefaults shrinks the default sizes of the caches and of the request memory in proportion, for a
// process that may use fewer than fullMemory bytes.
func (c *Config) fitDefaults(memory uint64) {
	const mib = 1 << 20
	if memory >= fullMemory {
		return
	}
	for _, size := range []*Size{&c.Cache.Data, &c.Cache.Metadata, &c.Cache.DiskIndex, &c.NFS.MaxRequestMem} {
		fitted := uint64(*size) / mib * memory / fullMemory * mib
		*size = Size(max(fitted, minMemorySetting))
	}
}
