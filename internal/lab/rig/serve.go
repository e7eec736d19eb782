package rig

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/publisher"
)

// brokerEnv makes this binary run the broker with this name.
const brokerEnv = "VIGIL_INTEGRATION_BROKER"

// PingEnv sets the broker's ping_interval, such as "1s". The broker closes a client after two unanswered PINGs.
const PingEnv = "VIGIL_INTEGRATION_PING"

// FeedEnv makes the broker's process also publish numbers to this subject. So no network fault affects the publisher.
// With ":1000" at the end, the messages have 1000 bytes.
const FeedEnv = "VIGIL_INTEGRATION_FEED"

// FeedIntervalEnv is the time between two of these numbers, such as "100ms". The default is NumberInterval.
const FeedIntervalEnv = "VIGIL_INTEGRATION_FEED_INTERVAL"

// serve runs the process that BrokerCommand starts.
func serve(name string) int {
	o := lab.ServeOptions{Store: os.Getenv(StoreEnv)}
	o.PingInterval, _ = time.ParseDuration(os.Getenv(PingEnv)) // 0 is the default
	files, secure := strings.CutPrefix(name, SecureBroker+"\n")
	var trust *tls.Config // for the clients in this process; nil for plain text
	err := error(nil)
	if secure {
		trust, err = trustFile(strings.Split(files, "\n")[0])
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	if subject := os.Getenv(FeedEnv); subject != "" {
		go feedFromWithin(os.Args[1], subject, trust)
	}
	if os.Getenv(CountEnv) != "" {
		go countFromWithin(os.Args[1], trust)
	}
	if secure {
		err = serveSecurely(strings.Split(files, "\n"), os.Args[1])
	} else {
		err = lab.Serve(name, os.Args[1], o, os.Stdout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// feedFromWithin publishes numbers until the process ends.
func feedFromWithin(addr, subject string, trust *tls.Config) {
	pub, err := publisher.Connect(context.Background(), addr, publisher.Config{KeepTrying: true, TLS: trust})
	if err != nil {
		fmt.Fprintln(os.Stderr, "feed:", err)
		return
	}
	subject, length, _ := strings.Cut(subject, ":")
	size, _ := strconv.Atoi(length) // 0 if there is no length
	padding := strings.Repeat("x", size)
	interval, _ := time.ParseDuration(os.Getenv(FeedIntervalEnv)) // 0 is the default
	for n := 0; ; n++ {
		if err := pub.Publish(context.Background(), subject, fmt.Appendf(nil, "%d %s", n, padding)); err != nil {
			fmt.Fprintln(os.Stderr, "feed:", err)
			return
		}
		time.Sleep(cmp.Or(interval, NumberInterval)) // paces the load
	}
}

// BrokerCommand returns the command that starts this binary as the named broker.
func BrokerCommand(name string) fault.Command {
	return fault.Command{Args: []string{fault.AddrPlaceholder}, Env: []string{brokerEnv + "=" + name}}
}
