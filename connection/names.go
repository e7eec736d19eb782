package connection

// Other names for some kinds of events and causes.
const (
	// Deprecated: Use [EventPromise].
	EventDetectionTime = EventPromise
	// Deprecated: Use [EventNoReceiver].
	EventNoSubscribers = EventNoReceiver
	// Deprecated: Use [CauseUnheard].
	CauseOneWay = CauseUnheard
)
