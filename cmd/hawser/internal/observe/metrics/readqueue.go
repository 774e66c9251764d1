package metrics

// Metrics of the read queues.
var (
	ReadQueueRunning = gauge("hawser_read_queue_running",
		"Reads in flight. The queue is a disk's own (disk), or this front-end's for any node's disk (store), a remote, a home, "+
			"the disk cache, listings or metadata.",
		"queue", "id")
	ReadQueueWaiting  = gauge("hawser_read_queue_waiting", "Reads that wait for their turn.", "queue", "id")
	ReadQueueAdmitted = counter("hawser_read_queue_admitted_total", "Reads that have had their turn.", "queue", "id")
	ReadQueueWait     = counter("hawser_read_queue_wait_seconds_total", "Time that reads have waited for their turn.", "queue", "id")
)

// Metrics of the write queues.
var (
	WriteQueueRunning  = gauge("hawser_write_queue_running", "Writes in flight, unless the queue bounds only memory.", "queue", "id")
	WriteQueueWaiting  = gauge("hawser_write_queue_waiting", "Writes that wait for their turn.", "queue", "id")
	WriteQueueAdmitted = counter("hawser_write_queue_admitted_total", "Writes that have had their turn.", "queue", "id")
	WriteQueueWait     = counter("hawser_write_queue_wait_seconds_total", "Time that writes have waited for their turn.", "queue", "id")
)
