package app

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
)

// The stream and the bucket, and the beginnings of their subjects.
const (
	streamName   = "ORDERS"
	streamPrefix = "orders."
	bucketName   = "PRICES"
	bucketStream = "KV_" + bucketName
	bucketPrefix = "$KV." + bucketName + "."
)

// cluster has all that the contenders share. It does not change once they have connected.
type cluster struct {
	servers  []*lab.Server
	security lab.Security
	login    nats.Option // empty without TLS
	conns    []*nats.Conn
	proxies  []*fault.Process
	partner  jetstream.JetStream
	leader   string // name of the server that must lead all streams and consumers
}

// addrsFrom returns the addresses of all servers, beginning with the one with this index.
func (c *cluster) addrsFrom(server int) (addrs []string) {
	for i := range c.servers {
		addrs = append(addrs, c.servers[(server+i)%len(c.servers)].Addr())
	}
	return addrs
}

// quiet replaces the default handler, which prints each missed heartbeat.
var quiet = nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})

var errOtherServer = errors.New("only another server has answered")

// connect connects to the server with this index. The client knows the others, too.
func (c *cluster) connect(ctx context.Context, server int, options ...nats.Option) (nc *nats.Conn, err error) {
	addrs := c.addrsFrom(server)
	secure, err := c.security.NATSOptions()
	if err != nil {
		return nil, err
	}
	options = slices.Concat([]nats.Option{nats.DontRandomize(), quiet, c.login}, secure, options)
	err = retry(ctx, "connect to "+addrs[0], func(context.Context) error {
		if nc, err = nats.Connect(strings.Join(addrs, ","), options...); err != nil {
			return err
		}
		if nc.ConnectedAddr() != addrs[0] {
			nc.Close()
			return errOtherServer
		}
		c.conns = append(c.conns, nc)
		return nil
	})
	return nc, err
}

// connectThroughProxy is like connect, but starts a "vigil proxy". The client knows only that.
func (c *cluster) connectThroughProxy(ctx context.Context, server int, options ...nats.Option) (nc *nats.Conn, err error) {
	name, err := c.serverName(ctx, server)
	if err != nil {
		return nil, err
	}
	command := fault.Command{Args: []string{lab.VigilProxyCommand, strings.Join(c.addrsFrom(server), ",")}, Env: c.security.Env()}
	options = append([]nats.Option{quiet, c.login}, options...)
	// Each attempt has a new proxy, because a proxy avoids a server that was too slow once.
	err = retry(ctx, "connect through a proxy to "+name, func(context.Context) error {
		starting, cancel := context.WithTimeout(ctx, lab.StartTimeout)
		defer cancel()
		proxy, err := fault.StartProcess(starting, command)
		if err != nil {
			return err
		}
		nc, err = nats.Connect(proxy.URL(), options...)
		if err == nil && nc.ConnectedServerName() != name {
			nc.Close()
			err = errOtherServer
		}
		if err != nil {
			proxy.Kill()
			return err
		}
		c.conns, c.proxies = append(c.conns, nc), append(c.proxies, proxy)
		return nil
	})
	return nc, err
}

func (c *cluster) serverName(ctx context.Context, server int) (string, error) {
	nc, err := c.connect(ctx, server)
	if err != nil {
		return "", err
	}
	defer nc.Close()
	return nc.ConnectedServerName(), nil
}

// closeConnections also ends their proxies.
func (c *cluster) closeConnections() {
	for _, nc := range c.conns {
		nc.Close()
	}
	for _, proxy := range c.proxies {
		proxy.Kill()
	}
}

// prepare connects the partner, and creates the stream and the bucket.
func (c *cluster) prepare(ctx context.Context, leaderSurvives bool) (err error) {
	leader := 0
	if leaderSurvives {
		leader = 1
	}
	if c.leader, err = c.serverName(ctx, leader); err != nil {
		return err
	}
	nc, err := c.connect(ctx, len(c.servers)-1)
	if err != nil {
		return err
	}
	if c.partner, err = jetstream.New(nc); err != nil {
		return err
	}
	err = retry(ctx, "create the stream and the bucket", func(ctx context.Context) error {
		stream := jetstream.StreamConfig{Name: streamName, Subjects: []string{streamPrefix + ">"}, Replicas: len(c.servers)}
		if _, err := c.partner.CreateStream(ctx, stream); err != nil {
			return err
		}
		// Without a history, a key that is written twice would count once.
		bucket := jetstream.KeyValueConfig{Bucket: bucketName, History: jetstream.KeyValueMaxHistory, Replicas: len(c.servers)}
		_, err := c.partner.CreateKeyValue(ctx, bucket)
		return err
	})
	if err != nil {
		return err
	}
	return fault.Each([]string{streamName, bucketStream}, func(name string) error {
		return retry(ctx, "move the leader of "+name, func(ctx context.Context) error {
			s, err := c.partner.Stream(ctx, name)
			if err != nil {
				return err
			}
			return c.requireLeader(ctx, s.CachedInfo().Cluster, "$JS.API.STREAM.LEADER.STEPDOWN."+name)
		})
	})
}

var errOtherLeader = errors.New("the chosen server is not the leader")

func (c *cluster) hasRightLeader(group *jetstream.ClusterInfo) bool {
	return group != nil && group.Leader == c.leader
}

// requireLeader returns nil if the group has the right leader. Otherwise it requests an election on the subject stepDown.
func (c *cluster) requireLeader(ctx context.Context, group *jetstream.ClusterInfo, stepDown string) error {
	if c.hasRightLeader(group) {
		return nil
	}
	_, err := c.partner.Conn().RequestWithContext(ctx, stepDown, fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, c.leader))
	return errors.Join(errOtherLeader, err)
}

// checkWatch returns nil if the bucket's only consumer with this filter is on the leader's server.
func (c *cluster) checkWatch(ctx context.Context, filter string) error {
	s, err := c.partner.Stream(ctx, bucketStream)
	if err != nil {
		return err
	}
	var groups []*jetstream.ClusterInfo
	list := s.ListConsumers(ctx)
	for info := range list.Info() {
		if info.Config.FilterSubject == filter || slices.Contains(info.Config.FilterSubjects, filter) {
			groups = append(groups, info.Cluster)
		}
	}
	if len(groups) != 1 || !c.hasRightLeader(groups[0]) {
		return errors.Join(errOtherLeader, list.Err())
	}
	return nil
}

// store publishes to a stream as the partner, until that succeeds. The subject must be unique: it is also the message ID.
func (c *cluster) store(ctx context.Context, subject string, data []byte) error {
	return retry(ctx, "store "+subject, func(ctx context.Context) error {
		_, err := c.partner.Publish(ctx, subject, data, jetstream.WithMsgID(subject))
		return err
	})
}

// stored returns the number of messages in a stream, for each subject that matches the filter.
func (c *cluster) stored(ctx context.Context, stream, filter string) (subjects map[string]uint64, err error) {
	err = retry(ctx, "count the messages of "+stream, func(ctx context.Context) error {
		s, err := c.partner.Stream(ctx, stream)
		if err != nil {
			return err
		}
		info, err := s.Info(ctx, jetstream.WithSubjectFilter(filter))
		if err != nil {
			return err
		}
		if info.Cluster == nil || info.Cluster.Leader == "" {
			return errors.New("the stream has no leader") // a replica has answered, and may lack messages
		}
		subjects = info.State.Subjects
		return nil
	})
	return subjects, err
}

const (
	retryTimeout   = 6 * lab.StartTimeout
	attemptTimeout = 2 * time.Second // during an election, JetStream leaves requests unanswered
	retryPause     = 100 * time.Millisecond
)

// retry calls attempt until it succeeds. Its error has the task, and the last attempt's error.
func retry(ctx context.Context, task string, attempt func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	for {
		limited, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := attempt(limited)
		cancel()
		if err == nil {
			return nil
		}
		if fault.Wait(ctx, retryPause) != nil {
			return fmt.Errorf("%s: %w", task, err)
		}
	}
}
