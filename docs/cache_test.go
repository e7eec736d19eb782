package docs

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// withCache runs the cache of docs/go.md while it calls use. use also gets the cache's OnEvent.
func withCache(ctx context.Context, url string, config subscriber.Config, load func(string) (int, error),
	use func(priceOf func(string) (int, error), onEvent func(subscriber.Event))) error {
	// The page's block begins here.
	type cache struct {
		prices sync.Map // by item, a function that loads the price once
		isLost bool
		deafTo time.Time
	}
	var current atomic.Pointer[cache]
	current.Store(new(cache))
	config.OnEvent = func(e subscriber.Event) {
		switch e.Kind {
		case subscriber.EventLost, subscriber.EventClosed:
			current.Store(&cache{isLost: true})
		case subscriber.EventResumed:
			current.Store(&cache{isLost: e.Err != nil, deafTo: e.DeafTo}) // Err: a subscription was refused
		case subscriber.EventSlowConsumer:
			current.Load().prices.Clear()
		}
	}
	sub, err := subscriber.Connect(ctx, url, config)
	if err != nil {
		return err
	}
	defer sub.Close()
	_, err = sub.SubscribeFunc("price.changed", func(m *subscriber.Msg) { current.Load().prices.Delete(string(m.Data)) })
	if err != nil {
		return err
	}
	if err := sub.Flush(ctx); err != nil {
		return err
	}
	priceOf := func(item string) (int, error) {
		c := current.Load()
		if c.isLost || time.Now().Before(c.deafTo) {
			return load(item) // a change could go unnoticed, so keep nothing
		}
		loadOnce, _ := c.prices.LoadOrStore(item, sync.OnceValues(func() (int, error) { return load(item) }))
		price, err := loadOnce.(func() (int, error))()
		if err != nil {
			c.prices.Delete(item)
		}
		return price, err
	}
	// The page's block ends here.
	use(priceOf, config.OnEvent)
	return nil
}

func TestPageShowsTheTestedCache(t *testing.T) {
	_, tested, _ := strings.Cut(readFile(t, "docs/cache_test.go"), "begins here.\n")
	tested, _, _ = strings.Cut(tested, "\t// The page's block ends")
	if shown := blockWith(t, workerPage, "type cache struct"); unindented(shown) != unindented(tested) {
		t.Errorf("%s does not show this code:\n%s", workerPage, tested)
	}
}

// shop has a database with one price, a broker, and the page's cache.
type shop struct {
	t       *testing.T
	broker  *brokertest.Broker
	priceOf func(item string) (int, error)
	onEvent func(subscriber.Event)

	price, loads atomic.Int64
	afterRead    atomic.Pointer[func() error] // if set, the next load calls it, and returns its error
}

// withShop calls test in virtual time. The cache is still empty.
func withShop(t *testing.T, test func(s *shop)) {
	synctest.Test(t, func(t *testing.T) {
		s := &shop{t: t, broker: brokertest.Start(t)}
		s.broker.Latency(t, 10*time.Millisecond) // without Flush, the first change would overtake the SUB
		config := subscriber.Config{Dial: s.broker.Dial}
		err := withCache(t.Context(), "nats://127.0.0.1:4222", config, s.load, func(priceOf func(string) (int, error), onEvent func(subscriber.Event)) {
			s.priceOf, s.onEvent = priceOf, onEvent
			test(s)
		})
		testenv.Must(t, err)
	})
}

func (s *shop) load(string) (int, error) {
	s.loads.Add(1)
	price := int(s.price.Load())
	if f := s.afterRead.Swap(nil); f != nil {
		return price, (*f)()
	}
	return price, nil
}

// raisePrice changes the database, and announces that.
func (s *shop) raisePrice() {
	s.price.Add(1)
	s.broker.Publish(s.t, "price.changed", []byte("apples"))
	time.Sleep(50 * time.Millisecond) // longer than the latency
}

// raisePriceUnnoticed is a change whose message is lost.
func (s *shop) raisePriceUnnoticed() { s.price.Add(1) }

func (s *shop) wantPresentPrice(when string) {
	s.t.Helper()
	synctest.Wait()
	price, err := s.priceOf("apples")
	if want := int(s.price.Load()); price != want || err != nil {
		s.t.Errorf("%s: the price is %d, %v; want %d", when, price, err, want)
	}
}

// wantCachedPrice also fails a cache that loads each time.
func (s *shop) wantCachedPrice(when string) {
	s.t.Helper()
	s.wantPresentPrice(when)
	before := s.loads.Load()
	s.wantPresentPrice(when)
	if s.loads.Load() != before {
		s.t.Errorf("%s: the price is not cached", when)
	}
}

// crash returns when the subscriber has noticed the crash.
func (s *shop) crash() {
	s.broker.Crash(s.t)
	s.broker.AwaitStale(s.t)
}

func (s *shop) restart() {
	s.broker.Restart(s.t)
	s.broker.AwaitReconnect(s.t)
	time.Sleep(50 * time.Millisecond) // the broker has the SUB, and its PONG is on the way
}

func TestCacheFollowsChanges(t *testing.T) {
	withShop(t, func(s *shop) {
		s.wantCachedPrice("at the start")
		s.raisePrice()
		s.wantCachedPrice("after a change")
	})
}

func TestCacheThroughACrash(t *testing.T) {
	withShop(t, func(s *shop) {
		s.wantCachedPrice("at the start")
		s.crash()
		s.raisePriceUnnoticed()
		s.wantPresentPrice("in the outage")
		s.raisePriceUnnoticed()
		s.wantPresentPrice("later in the outage")
		s.raisePriceUnnoticed()
		s.restart()
		s.wantCachedPrice("after the restart")
		s.raisePrice()
		s.wantCachedPrice("after a later change")
	})
}

func TestCacheThroughAHang(t *testing.T) {
	withShop(t, func(s *shop) {
		s.wantCachedPrice("at the start")
		s.broker.Freeze(s.t)
		s.raisePrice()
		s.broker.AwaitStale(s.t)
		s.wantPresentPrice("in the hang")
		s.raisePrice()
		s.wantPresentPrice("later in the hang")
		s.raisePrice()
		s.broker.Thaw(s.t)
		s.broker.AwaitReconnect(s.t)
		time.Sleep(50 * time.Millisecond) // longer than the latency
		s.wantCachedPrice("after the hang")
	})
}

// The database has answered, and the price changes before that answer reaches the cache.
func TestCacheKeepsNoOutdatedLoad(t *testing.T) {
	for name, meanwhile := range map[string]func(*shop){
		"a change": (*shop).raisePrice,
		"an outage": func(s *shop) {
			s.crash()
			s.raisePriceUnnoticed()
			s.restart()
		},
		"a dropped message": func(s *shop) {
			s.raisePriceUnnoticed()
			s.onEvent(subscriber.Event{Kind: subscriber.EventSlowConsumer})
		},
	} {
		t.Run(name, func(t *testing.T) {
			withShop(t, func(s *shop) {
				s.afterRead.Store(new(func() error {
					meanwhile(s)
					return nil
				}))
				_, err := s.priceOf("apples")
				testenv.Must(s.t, err)
				s.wantCachedPrice("after the load")
			})
		})
	}
}

// Only a cluster has such an event, so the test makes it.
func TestCacheWaitsForDeafTo(t *testing.T) {
	withShop(t, func(s *shop) {
		deafTo := time.Now().Add(2 * time.Second)
		s.onEvent(subscriber.Event{Kind: subscriber.EventResumed, DeafTo: deafTo})
		s.onEvent(subscriber.Event{Kind: subscriber.EventSlowConsumer}) // must not end the wait
		s.wantPresentPrice("before DeafTo")
		s.raisePriceUnnoticed()
		time.Sleep(time.Until(deafTo))
		s.wantCachedPrice("at DeafTo")
	})
}

func TestCacheWithoutItsSubscription(t *testing.T) {
	for _, e := range []subscriber.Event{{Kind: subscriber.EventClosed}, {Kind: subscriber.EventResumed, Err: errors.New("refused")}} {
		withShop(t, func(s *shop) {
			s.onEvent(e)
			s.wantPresentPrice("at first")
			s.raisePriceUnnoticed()
			s.wantPresentPrice("after the event " + e.Kind.String())
		})
	}
}

func TestCacheKeepsNoError(t *testing.T) {
	withShop(t, func(s *shop) {
		errDown := errors.New("the database is down")
		s.afterRead.Store(new(func() error { return errDown }))
		if _, err := s.priceOf("apples"); !errors.Is(err, errDown) {
			s.t.Errorf("got %v, want %v", err, errDown)
		}
		s.wantCachedPrice("after a failed load")
	})
}
