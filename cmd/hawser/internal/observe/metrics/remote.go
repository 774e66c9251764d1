package metrics

// Metrics of remotes.
var (
	RemoteRequests = counter("hawser_remote_requests_total", "S3 requests, including retries: read, put, stat, list or delete.", "remote", "op")
	RemoteErrors   = counter("hawser_remote_errors_total", "S3 requests that failed or were refused. A missing or changed object does not count.", "remote", "op")
	RemoteBytes    = counter("hawser_remote_bytes_total", "Object data in successful requests.", "remote", "op")
	RemoteFailing  = gauge("hawser_remote_failing", "1 if any node has a problem with the remote.", "remote")
)
