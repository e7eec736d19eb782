package jetstream

// pendingUpdate is an update of a stream that has passed all checks, and now removes the messages above
// its limits, in steps. It can no longer be refused, because removed messages are lost. So other requests
// must not take what it needs: its subjects and its max_bytes are reserved, and requests that depend on
// the stream's configuration wait for it.
type pendingUpdate struct {
	config streamConfig
	trim   func() (done bool)
}

// startUpdate begins an update with a checked configuration. The caller must call step until it returns
// true. The new limits are stored last. So a stream never has more messages than its limits allow, not
// even after a crash.
func (s *stream) startUpdate(config streamConfig) (step func() (done bool)) {
	u := &pendingUpdate{config, s.stored.Trimmer(config.storeLimits(), searchStep/2)}
	s.updating = u
	s.reserve(max(s.config.MaxBytes, config.MaxBytes))
	return func() bool { return s.advanceUpdate(u) }
}

// advanceUpdate does a step of an update, unless the update has ended. It reports whether it has.
func (s *stream) advanceUpdate(u *pendingUpdate) (done bool) {
	if s.updating == u && u.trim() {
		s.updating = nil
		s.update(u.config)
	}
	return s.updating != u
}

// answerAfterUpdate calls the handler of a request again when the pending update has ended. It does
// steps of the update itself, because above maxJobs no other job runs while it waits.
func (s *stream) answerAfterUpdate(r *apiRequest, handle func(*apiRequest) (any, *apiError)) (any, *apiError) {
	u := s.updating
	return s.answerLater(r, func() bool { return s.advanceUpdate(u) }, func() (any, *apiError) { return handle(r) })
}

// nextConfig returns the configuration of the pending update, or else the current one.
func (s *stream) nextConfig() *streamConfig {
	if s.updating != nil {
		return &s.updating.config
	}
	return &s.config
}
