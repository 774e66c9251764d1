package metrics

// Metrics of the busiest export rules and users, with or without limits.
var (
	RuleBytes = counter("hawser_export_bytes_total",
		"File data read and written under an export rule, for the node's 256 busiest rules.", "path", "client")
	RuleRequests = counter("hawser_export_requests_total", "Requests under an export rule.", "path", "client")
	RulePaused   = counter("hawser_export_paused_seconds_total", "Time that rate limits have delayed an export rule's replies.", "path", "client")

	UserBytes    = counter("hawser_user_bytes_total", "File data that a user has read and written, for the node's 50 busiest users.", "uid")
	UserRequests = counter("hawser_user_requests_total", "Requests of a user, by the id before squashing.", "uid")
	UserPaused   = counter("hawser_user_paused_seconds_total", "Time that rate limits have delayed a user's replies.", "uid")
)
