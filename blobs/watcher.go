package blobs

// Reasons for rejecting a call without contacting the store, as passed to Watcher.Refused.
const (
	// RefusedOpen means that the Breaker is open.
	RefusedOpen = "open"
	// RefusedBusy means that Limit has too many calls in flight.
	RefusedBusy = "busy"
)

// Watcher receives events from the decorators, for use in metrics. It must be fast and safe for concurrent use.
type Watcher interface {
	// Refused is called when a call is rejected with ErrRefused.
	Refused(reason string)
	// Repeated is called for each retry, whether of a broken stream or of a driver's request.
	Repeated(action string)
	// Opened is called when the breaker changes state. open reports whether it now rejects calls.
	Opened(open bool)
}
