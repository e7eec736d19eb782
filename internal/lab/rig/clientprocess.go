package rig

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"vigil/heartbeat"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// ClientEnv makes this binary a subscriber that connects to this URL, and prints its events to standard error.
const ClientEnv = "VIGIL_INTEGRATION_CLIENT"

// ClientName is the name of that subscriber.
const ClientName = "reader"

// subscribe runs the process of ClientEnv. After SIGTERM, it ends when its heartbeat has worked for a while.
func subscribe(url string) int {
	fault.ExitWithParent()
	sub, err := subscriber.Connect(context.Background(), url, subscriber.Config{
		Name:    ClientName,
		OnEvent: func(e subscriber.Event) { fmt.Fprintln(os.Stderr, e) },
	})
	if err == nil {
		_, err = sub.SubscribeFunc("numbers", func(*subscriber.Msg) {})
	}
	if err == nil {
		err = sub.Flush(context.Background()) // so that a pause begins while the heartbeat runs
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)
	fmt.Println("subscribed")
	<-terminated
	// A false alarm would come within two detection times.
	limit := time.Now().Add(2 * heartbeat.Default().Bound())
	if !testenv.Poll(func() bool { return sub.Status().LastHeard.After(limit) }) {
		return 1
	}
	sub.Close()
	return 0
}
