package proto

// LayoutFiles is the layouttype4 of file layouts (RFC 8881 §13).
const LayoutFiles = 1

// The values of layoutiomode4.
const (
	LayoutIOModeRead = 1
	LayoutIOModeRW   = 2
	LayoutIOModeAny  = 3
)

// The values of layoutreturn_type4.
const (
	LayoutReturnFile = 1
	LayoutReturnAll  = 3
)

// The bit numbers of notify_deviceid_type4.
const (
	NotifyDeviceIDChange = 1
	NotifyDeviceIDDelete = 2
)

// The bit numbers of the file size hints in the mdsthreshold attribute (RFC 8881 §3.3.22).
const (
	ThresholdReadSize  = 0
	ThresholdWriteSize = 1
)
