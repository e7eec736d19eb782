package matrix

// Activity is what the clients do during a fault.
type Activity string

const (
	// IdleActivity is a subscriber that receives nothing.
	IdleActivity Activity = "idle"
	// Receiving is a subscriber that receives 20 messages a second.
	Receiving Activity = "receiving"
	// Publishing is a client that receives 20 messages a second, and also publishes 4 MB/s. In the faults with a slow
	// uplink it publishes only 4 Mbit/s.
	Publishing Activity = "publishing"
)

// Activities lists all activities in the order of the report.
func Activities() []Activity { return []Activity{IdleActivity, Receiving, Publishing} }
