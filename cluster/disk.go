package cluster

// A DiskClass is a kind of disk. Numbers are stored and are never changed.
type DiskClass uint8

// The disk classes. AnyDisk is that of a directory which does not mind, and of a
// store of which it is not known.
const (
	AnyDisk DiskClass = iota
	SSD
	HDD

	DiskClasses = 3 // how many there are
)

// Valid reports whether c is one of the disk classes.
func (c DiskClass) Valid() bool { return c < DiskClasses }

// Suits reports whether what is to be on disks of class c may be on a store of
// class s.
func (c DiskClass) Suits(s DiskClass) bool { return c == AnyDisk || c == s }

// String returns "any", "ssd" or "hdd".
func (c DiskClass) String() string {
	if !c.Valid() {
		return "unknown"
	}
	return [DiskClasses]string{"any", "ssd", "hdd"}[c]
}

// ParseDiskClass reads what String returns. EINVAL says what there are.
func ParseDiskClass(s string) (DiskClass, error) {
	for c := AnyDisk; c.Valid(); c++ {
		if s == c.String() {
			return c, nil
		}
	}
	return AnyDisk, EINVAL.Errorf("disk is %q: it must be any, ssd or hdd", s)
}
