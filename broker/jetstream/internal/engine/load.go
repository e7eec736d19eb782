package engine

import (
	"encoding/json"
	"fmt"
	"strings"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
)

// timeSinceLastMessage estimates the broker's downtime, in nanoseconds. All streams of the account share
// one estimate. Otherwise each idle stream would keep the message IDs of its last window in memory again.
func (e *Engine) timeSinceLastMessage(from *store.Store) int64 {
	var lastStored int64
	for name, st := range from.Streams() {
		if account, _ := api.SplitStoredName(name); account == e.accountName {
			lastStored = max(lastStored, st.State().LastTime)
		}
	}
	return max(0, e.clock.Wall()-lastStored)
}

// restore loads the account's streams and consumers from a store.
func (e *Engine) restore(from *store.Store) {
	if from == nil {
		return
	}
	e.downtime = e.timeSinceLastMessage(from)
	for name, st := range from.Streams() {
		if account, _ := api.SplitStoredName(name); account != e.accountName {
			continue
		}
		saved, ok := e.decodeStream(st)
		if !ok {
			continue
		}
		if saved.Restoring { // the restore was interrupted
			from.Remove(st)
			continue
		}
		// The limit may have been lowered since the stream was created.
		if api.Exceeds(saved.Config.Duplicates, e.limits.DuplicateWindow) {
			saved.Config.Duplicates = e.limits.DuplicateWindow
		}
		s := e.addStream(saved.Config, saved.Created, st)
		for _, name := range st.Consumers() {
			if strings.HasPrefix(name, "*") { // data of the stream itself, such as its message IDs
				continue
			}
			var saved storedConsumer
			stored := st.Consumer(name)
			if err := json.Unmarshal(stored.Config(), &saved); err != nil {
				e.undecodable(st.Name(), fmt.Errorf("consumer %s: %w", name, err))
				e.stopStream(s)
				break
			}
			saved.Config.ApplyLimits(&e.limits)
			c := s.addConsumer(saved)
			c.Load(stored)
			c.countMessageMemory()
			c.wake()
		}
		if s.stopped {
			continue
		}
		e.allUsage.assets.loaded = e.allUsage.assets.used
		// These operations come before all input, so that no client sees a wrong count or an expired message.
		s.countLoaded()
		if err := s.resumeTasks(); err != nil {
			e.undecodable(st.Name(), err)
			e.stopStream(s)
			continue
		}
		if saved.Sweeping {
			s.deleteUnneeded(s.wholeStream())
			s.saveConfig(st.Limits())
		}
		if s.config.MaxAge > 0 || s.config.AllowMsgTTL {
			s.thenExpire()
		}
	}
}
