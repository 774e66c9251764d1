package csidriver

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// The attributes of a PersistentVolume. Provisioning copies them from the StorageClass.
const (
	serverAttribute    = "server"
	exportAttribute    = "export_options"
	readAheadAttribute = "read_ahead_kb"
)

// The keys of the context that the controller passes to a node.
const (
	serversKey  = "servers"
	readOnlyKey = "read_only"
)

const defaultReadAheadKB = 16384

// parameters are the settings of a StorageClass.
type parameters struct {
	root        string
	class       api.Class
	permissions api.Permissions
	files       *uint64
	attributes  map[string]string
}

func parseParameters(given map[string]string) (parameters, error) {
	p := parameters{permissions: api.Permissions{Mode: 0o777}, attributes: map[string]string{}}
	for _, key := range slices.Sorted(maps.Keys(given)) {
		if err := p.set(key, given[key]); err != nil {
			return p, invalid("StorageClass parameter %s=%q: %v", key, given[key], err)
		}
	}
	if !isVolumePath(p.root) {
		return p, invalid("the StorageClass needs the parameter path: one of the paths of the driver's token, such as /main/claims")
	}
	return p, nil
}

func (p *parameters) set(key, value string) (err error) {
	texts := map[string]*string{
		"consistency": &p.class.Consistency, "ec": &p.class.Code, "disk": &p.class.Disk, "unit": &p.class.Unit, "readahead": &p.class.ReadAhead,
		"old_versions": &p.class.OldVersions,
	}
	switch key {
	case "path":
		p.root = strings.TrimSuffix(value, "/")
	case "copies":
		if p.class.Copies, err = parseNumber[uint8](value, 10); p.class.Copies == 0 {
			err = errors.New("must be 1, 2 or 3")
		}
	case "min_copies":
		p.class.MinCopies = new(uint8)
		*p.class.MinCopies, err = parseNumber[uint8](value, 10)
	case "files":
		p.files = new(uint64)
		*p.files, err = parseNumber[uint64](value, 10)
	case "mode":
		if p.permissions.Mode, err = parseNumber[uint32](value, 8); err != nil || p.permissions.Mode > 0o7777 {
			err = errors.New("must be an octal mode, such as 0770")
		}
	case "uid":
		p.permissions.UID, err = parseNumber[uint32](value, 10)
	case "gid":
		p.permissions.GID, err = parseNumber[uint32](value, 10)
	case serverAttribute:
		p.attributes[key] = value
	case readAheadAttribute:
		p.attributes[key] = value
		_, err = parseNumber[uint32](value, 10)
	case exportAttribute:
		p.attributes[key] = value
		if err = api.CheckClaimRule("192.0.2.1(" + exportOptions(value, false, nil) + ")"); slices.Contains(strings.Split(value, ","), "ro") {
			err = errors.New("ro would be overridden: use the access mode ReadOnlyMany")
		}
	default:
		if field := texts[key]; field != nil {
			*field = value
		} else if !strings.HasPrefix(key, "csi.storage.k8s.io/") {
			err = errors.New("is unknown: use path, consistency, copies, min_copies, ec, disk, unit, readahead, old_versions, files, mode, uid, gid, server, read_ahead_kb or export_options")
		}
	}
	return err
}

func parseNumber[T uint8 | uint32 | uint64](text string, base int) (T, error) {
	n, err := strconv.ParseUint(text, base, 64)
	if err != nil || uint64(T(n)) != n {
		return 0, errors.New("must be a whole number in the setting's range")
	}
	return T(n), nil
}

// exportOptions returns the options with which a node is admitted. Root is not squashed unless they say so.
// RDMA has no privileged ports to keep pods out, so it is refused unless the node mounts that way.
func exportOptions(options string, readOnly bool, mountOptions []string) string {
	list := strings.FieldsFunc(options, func(r rune) bool { return r == ',' })
	if !strings.Contains(options, "squash") {
		list = append(list, "no_root_squash")
	}
	switch {
	case strings.Contains(options, "rdma"):
	case usesRDMA(mountOptions):
		list = append(list, "rdma")
	default:
		list = append(list, "no_rdma")
	}
	access := "rw"
	if readOnly {
		access = "ro"
	}
	return strings.Join(append(list, access), ",")
}

// checkCapabilities accepts every access mode, but no block volume.
func checkCapabilities(list ...*csi.VolumeCapability) error {
	if len(list) == 0 {
		return invalid("the volume capabilities are missing")
	}
	for _, c := range list {
		if c.GetMount() == nil || c.GetAccessMode().GetMode() == csi.VolumeCapability_AccessMode_UNKNOWN {
			return invalid("a volume needs an access mode and the volume mode Filesystem")
		}
	}
	return nil
}

func isReaderOnly(c *csi.VolumeCapability) bool {
	mode := c.GetAccessMode().GetMode()
	return mode == csi.VolumeCapability_AccessMode_SINGLE_NODE_READER_ONLY || mode == csi.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY
}

func isSingleNode(c *csi.VolumeCapability) bool {
	return strings.HasPrefix(c.GetAccessMode().GetMode().String(), "SINGLE_NODE_")
}

// sizeFor returns the quota for a range of capacities, or 0 for no limit.
func sizeFor(r *csi.CapacityRange) (uint64, error) {
	switch required, limit := r.GetRequiredBytes(), r.GetLimitBytes(); {
	case required < 0 || limit < 0 || limit > 0 && required > limit:
		return 0, status.Errorf(codes.OutOfRange, "no size lies between %d and %d bytes", required, limit)
	case required > 0:
		return uint64(required), nil
	default:
		return uint64(limit), nil
	}
}

// satisfies reports whether a quota, where 0 is no limit, lies in a range of capacities.
func satisfies(size uint64, r *csi.CapacityRange) bool {
	limit := uint64(r.GetLimitBytes())
	if size == 0 {
		return limit == 0
	}
	return size >= uint64(r.GetRequiredBytes()) && (limit == 0 || size <= limit)
}
