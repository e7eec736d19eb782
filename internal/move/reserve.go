package move

import (
	"context"
	"fmt"
	"slices"

	"vigil/internal/protocol/jsapi"
)

// A reservation is the cluster's copy of a consumer while it is paused and has delivered nothing. Creating it before
// the switch is the only complete check: the API does not show the limits of the cluster's servers. It also keeps a
// program that connects to the cluster early from creating the consumer at the first message.

// reserveConsumers creates or updates the reservations. If the cluster refuses one, it deletes those that cannot be in use.
func (m *mover) reserveConsumers(ctx context.Context) error {
	consumers, err := m.pruneReservations(ctx) // the others would count for the limits
	if err != nil {
		return err
	}
	for _, c := range consumers {
		if !c.movable() || m.reserved[c.Name] == string(c.Whole) {
			continue
		}
		err := m.reserveConsumer(ctx, &c)
		if isRefusal(err) {
			_ = m.deleteReservations(ctx, nil) // the next run does it, too
			return fmt.Errorf("not switched: the cluster refuses the consumer %s: %w; change or delete consumers in the broker, "+
				"or raise the cluster's limits. If you delete one, also delete a paused copy that the cluster still has. Then run the command again", c.Name, err)
		}
		if err != nil {
			return err
		}
		m.reserved[c.Name] = string(c.Whole)
	}
	return nil
}

// reserveConsumer creates one reservation, and tries the requests that will start it: the login may not permit them.
func (m *mover) reserveConsumer(ctx context.Context, c *Consumer) error {
	isReserved, err := m.putConsumer(ctx, c.Name, c.forReservation())
	if err != nil || !isReserved {
		return err
	}
	if err := m.cluster.checkPermitted(ctx, m.consumerSubject("DELETE", c.Name)); err != nil {
		return err
	}
	if c.keepsPolicy() {
		if err := m.cluster.call(ctx, m.consumerSubject("RESET", c.Name), nil, nil); err != nil {
			return err
		}
	}
	return m.cluster.call(ctx, m.consumerSubject("PAUSE", c.Name), fields{"pause_until": movePause}, nil)
}

// putConsumer gives a reservation this configuration. It changes nothing and returns false if the cluster has a
// consumer with the name that is not a reservation.
func (m *mover) putConsumer(ctx context.Context, name string, config fields) (isReserved bool, err error) {
	var target Consumer
	err = m.cluster.call(ctx, m.consumerSubject("INFO", name), nil, &target)
	exists := !hasCode(err, jsapi.ErrNoConsumer)
	if exists && (err != nil || !target.pausedByMove()) {
		return false, err
	}
	isReserved, err = m.createConsumer(ctx, name, config)
	if !exists || !isRefusal(err) {
		return isReserved, err
	}
	// An update cannot change the start, for example. So the reservation must be replaced.
	if m.phase == Done { // an earlier run may have started it
		isReserved, err = m.createConsumer(ctx, name, target.allConfig)
		if !isReserved {
			return false, err
		}
	}
	if err := m.deleteConsumer(ctx, m.cluster, name); err != nil {
		return false, err
	}
	return m.createConsumer(ctx, name, config)
}

// createConsumer creates or updates a consumer in the cluster. An update keeps its pause as it is, and follows all earlier
// requests. So unlike an answer to CONSUMER.INFO, isReserved is up to date.
func (m *mover) createConsumer(ctx context.Context, name string, config fields) (isReserved bool, _ error) {
	var created Consumer
	err := m.cluster.call(ctx, m.consumerSubject("CREATE", name), fields{"stream_name": m.name, "config": config}, &created)
	return err == nil && created.pausedByMove(), err
}

// nameReservations warns of the reservations that are left after the seal, except those of the moved consumers. It
// deletes none: it may be a consumer that has just started, and whose only copy is in the cluster.
func (m *mover) nameReservations(ctx context.Context, moved []string) error {
	all, err := m.cluster.list(ctx, "CONSUMER.LIST."+m.name)
	if err != nil {
		return err
	}
	for _, r := range all.Consumers {
		if r.pausedByMove() && !slices.Contains(moved, r.Name) {
			m.printf("warning: the cluster shows the consumer %s as paused by a move, and the broker does not have its position; "+
				"if you need it, run 'nats consumer resume' in the cluster: it may repeat messages", r.Name)
		}
	}
	return nil
}

// pruneReservations deletes the reservations whose consumers the broker no longer has. It returns the broker's consumers.
func (m *mover) pruneReservations(ctx context.Context) ([]Consumer, error) {
	all, err := m.broker.list(ctx, "CONSUMER.LIST."+m.name)
	if err != nil {
		return nil, err
	}
	return all.Consumers, m.deleteReservations(ctx, all.Consumers)
}

// deleteReservations deletes all reservations except those for the broker's consumers in keep, and those that may be in use.
// The origin must not be sealed. That proves that no reservation has started, even if the cluster's list is out of date.
func (m *mover) deleteReservations(ctx context.Context, keep []Consumer) error {
	all, err := m.cluster.list(ctx, "CONSUMER.LIST."+m.name)
	if err != nil {
		return err
	}
	for _, r := range all.Consumers {
		if !r.pausedByMove() || slices.ContainsFunc(keep, func(c Consumer) bool { return c.Name == r.Name && c.movable() }) {
			continue
		}
		// The broker's consumer may have expired because its program waits in the cluster already.
		mayHaveExpired := r.Config.Durable != "" && r.Config.InactiveThreshold > 0
		if mayHaveExpired && (r.Requests > 0 || r.Config.DeliverSubject != "") {
			continue
		}
		delete(m.reserved, r.Name)
		if err := m.deleteConsumer(ctx, m.cluster, r.Name); err != nil {
			return err
		}
	}
	return nil
}

func (m *mover) deleteConsumer(ctx context.Context, side api, name string) error {
	if err := side.call(ctx, m.consumerSubject("DELETE", name), nil, nil); !hasCode(err, jsapi.ErrNoConsumer) {
		return err
	}
	return nil
}
