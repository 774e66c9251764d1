package metrics

// MaxQuotaSeries is how many quotas of a volume have series of their own.
const MaxQuotaSeries = 50

// Metrics of quotas, on the leader of their volume.
var (
	Quotas         = gauge("hawser_quotas", "Quotas that are ok, over_soft_limit or full. Only a volume's leader reports quotas.", "volume", "state")
	QuotaBytes     = gauge("hawser_quota_bytes", "The used, soft and hard values of the 50 fullest quotas of a volume. The name is a path, user:ID or group:ID.", "volume", "name", "value")
	QuotaFiles     = gauge("hawser_quota_files", "The same for files and directories.", "volume", "name", "value")
	QuotaUncounted = gauge("hawser_quota_uncounted_directories", "Directories queued for counting.", "volume")
)
