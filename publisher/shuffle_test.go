package publisher_test

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

func TestShuffleSpreadsTheClients(t *testing.T) {
	const urls = "nats://n1,nats://n2,nats://n3"
	type dialFunc = func(context.Context, string, string) (net.Conn, error)
	for name, connect := range map[string]func(context.Context, bool, dialFunc) (io.Closer, error){
		"publisher": func(ctx context.Context, shuffle bool, dial dialFunc) (io.Closer, error) {
			return publisher.Connect(ctx, urls, publisher.Config{Shuffle: shuffle, Dial: dial})
		},
		"subscriber": func(ctx context.Context, shuffle bool, dial dialFunc) (io.Closer, error) {
			return subscriber.Connect(ctx, urls, subscriber.Config{Shuffle: shuffle, Dial: dial})
		},
	} {
		for shuffle, want := range map[bool]int{false: 1, true: 3} {
			synctest.Test(t, func(t *testing.T) {
				b, used := brokertest.Start(t), make(map[string]bool)
				dial := func(ctx context.Context, network, address string) (net.Conn, error) {
					used[address] = true
					return b.Dial(ctx, network, address)
				}
				for range 60 { // chance leaves out a server once in 10 billion runs
					testenv.Must(t, testenv.MustGet[io.Closer](t)(connect(t.Context(), shuffle, dial)).Close())
				}
				if len(used) != want {
					t.Errorf("%s with Shuffle %t: the clients have used %v", name, shuffle, used)
				}
			})
		}
	}
}
