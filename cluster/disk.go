package cluster

// A DiskClass is a kind of disk. Numbers are stored and are never changed.
type DiskClass uint8

// The disk classes. For a directory, AnyDisk allows all disks. For a store, it means that the
// class is unknown.
const (
	AnyDisk DiskClass = iota
	SSD
	HDD

	DiskClasses = 3 // the number of classes
)

// Valid reports whether c is one of the disk classes.
func (c DiskClass) Valid() bool { return c < DiskClasses }

// Suits reports whether data for disks of class c may be placed on a store of class s.
func (c DiskClass) Suits(s DiskClass) bool { return c == AnyDisk || c == s }

// String returns "any", "ssd" or "hdd".
func (c DiskClass) String() string {
	if !c.Valid() {
		return "unknown"
	}
	return [DiskClasses]string{"any", "ssd", "hdd"}[c]
}

// ParseDiskClass parses the result of String. It fails with EINVAL.
func ParseDiskClass(s string) (DiskClass, error) {
	for c := AnyDisk; c.Valid(); c++ {
		if s == c.String() {
			return c, nil
		}
	}
	return AnyDisk, EINVAL.Errorf("disk is %q: it must be any, ssd or hdd", s)
}
