package jetstream

//vigil:pure

import "vigil/broker/jetstream/internal/api"

// An update has three parts: checkUpdate, configure and finishUpdate. Between them, the engine updates its index of
// consumers and stores the configuration.

// checkUpdate returns an error if the consumer cannot get a configuration.
func (c *consumer) checkUpdate(config *api.ConsumerConfig) *api.Error {
	if err := config.CheckUpdate(&c.config); err != nil {
		return err
	}
	if config.DeliverSubject != c.config.DeliverSubject && c.push.hasSubscriber(c) {
		return api.Errorf(400, 10013, "consumer name already in use")
	}
	return nil
}

// configure sets a new configuration.
func (c *consumer) configure(config api.ConsumerConfig) {
	c.config, c.filter = config, config.Filter()
	c.upcoming, c.hasAllUpcoming = nil, false
	c.push.configure(&config)
}

// finishUpdate applies a changed configuration to the unacked messages and the waiting clients. old is the previous one.
func (c *consumer) finishUpdate(old *api.ConsumerConfig) {
	c.moveDeadlines(old)
	if c.config.DeliverSubject != old.DeliverSubject { // the unacked messages were sent to another subscriber
		c.push.restartFlowControl()
		c.redeliverIf(func(*delivery) bool { return true })
	}
	if c.config.RateLimit != old.RateLimit {
		c.push.rate = newRateLimit(c.config.RateLimit, c.env.streamConfig.MaxMsgSize)
	}
	if c.config.PriorityPolicy != old.PriorityPolicy {
		c.pull.changePriorityPolicy()
	}
}
