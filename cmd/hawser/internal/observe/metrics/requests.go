package metrics

// Metrics of events and the log, and of clients' requests unless nfs.activity is off.
var (
	NFSVolumeBytes    = counter("hawser_nfs_bytes_total", "File data that clients read or write here, with any protocol.", "volume", "direction")
	NFSVolumeRequests = counter("hawser_nfs_requests_total", "NFSv3 calls and NFSv4 COMPOUNDs on a volume.", "volume")
	NFSRequestTime    = counter("hawser_nfs_request_seconds_total", "Time that requests spent in queue, raft, transfer (to and from the client), stores (data disks and the network to them), disk_cache or other.", "phase")
	NFSSlowRequests   = counter("hawser_nfs_slow_requests_total", "Requests that reached log.slow_ops, logged or not.")
	NFSActiveClients  = gauge("hawser_nfs_active_clients", "Client addresses with a request in the last minute.")
	Events            = counter("hawser_events_total", "Events of this node.", "kind")
	LogDropped        = counter("hawser_log_dropped_lines_total", "Log lines lost because standard error was blocked or failed.")
	AccessLogRecords  = counter("hawser_access_log_records_total", "Records written to the access log.")
	AccessLogLost     = counter("hawser_access_log_lost_records_total", "Records that the access log has lost.")
)
