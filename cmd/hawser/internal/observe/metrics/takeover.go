package metrics

// Metrics of the takeover hook.
var (
	HookRuns    = counter("hawser_takeover_hook_runs_total", "Runs of addresses.hook that succeeded or failed.", "result")
	HookFailing = gauge("hawser_takeover_hook_failing", "1 if the last run failed, for each address that this node holds.", "address")
)
