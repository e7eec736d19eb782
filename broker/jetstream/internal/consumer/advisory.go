package consumer

//vigil:pure

import "vigil/broker/jetstream/internal/api"

// events has the events about a consumer and its messages. Each value has the start of the
// event's subject, and the kind for advise.
var events = map[string][2]string{
	"max_deliver": {api.AdvisoryPrefix + "CONSUMER.MAX_DELIVERIES", "advisory.v1.max_deliver"},
	"terminated":  {api.AdvisoryPrefix + "CONSUMER.MSG_TERMINATED", "advisory.v1.terminated"},
	"nak":         {api.AdvisoryPrefix + "CONSUMER.MSG_NAKED", "advisory.v1.nak"},
	"pause":       {api.AdvisoryPrefix + "CONSUMER.PAUSE", "advisory.v1.consumer_pause"},
	"pinned":      {api.AdvisoryPrefix + "CONSUMER.PINNED", "advisory.v1.consumer_group_pinned"},
	"unpinned":    {api.AdvisoryPrefix + "CONSUMER.UNPINNED", "advisory.v1.consumer_group_unpinned"},
	"acked":       {"$JS.EVENT.METRIC.CONSUMER.ACK", "metric.v1.consumer_ack"},
}

// advise publishes an event about the consumer. event is a key of events. more has further fields for the JSON
// object.
func (c *State) advise(event string, more map[string]any) {
	stream := c.env.StreamConfig.Name
	more["stream"], more["consumer"] = stream, c.Name
	if event == "pinned" || event == "unpinned" {
		more["account"] = c.env.Account
	}
	c.env.Host.Advise(events[event][0]+"."+stream+"."+c.Name, events[event][1], more)
}
