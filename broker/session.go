package broker

//vigil:pure

import (
	"errors"
	"fmt"
	"strconv"

	"vigil/internal/subject"
	"vigil/internal/wire"
)

// session is the protocol state of one client. For each operation of the client, handle
// returns the reply, and an action that the caller must carry out, such as doPublish. session
// uses no connection, no clock and no shared data.
type session struct {
	options wire.ConnectLine
	// headers is set after a CONNECT with "headers": true. The client may then send HPUB, and
	// gets HMSG.
	headers bool
	// noHeaders is set if the broker does not support headers, see Config.NoHeaders.
	noHeaders bool
	// connected is set after CONNECT, ponged after the first PONG that follows it.
	// Clients with protocol 1 expect an INFO after that PONG.
	connected, ponged bool
	// quiet is set if the only possible reply to a PUB is an -ERR, for a missing permission.
	quiet       bool
	permissions *permissions
}

func newSession() session {
	return session{options: wire.DefaultConnect()}
}

// action is what the caller of session.handle must do, besides sending the reply.
type action uint8

const (
	doNothing action = iota
	doPublish
	doSubscribe
	// doLogDenied logs that the client may not subscribe to the subject.
	doLogDenied
	doUnsubscribe
	// doLogin authenticates the client. After that, call applyConnect.
	doLogin
	// doSendInfo sends the INFO after the first PONG.
	doSendInfo
)

// violation is a protocol error. The client is closed.
type violation struct {
	// text is sent as an -ERR before the connection is closed. "" means no -ERR.
	text  string
	cause error // for the log
}

func (v *violation) Error() string { return fmt.Sprintf("broker: protocol: %v", v.cause) }
func (v *violation) Unwrap() error { return v.cause }

// The -ERR texts are those of nats-server, because clients depend on them: after a text
// that it does not know, nats.go does not reconnect.
const (
	textUnknownOperation = "Unknown Protocol Operation"
	textControlLine      = "maximum control line exceeded"
	textMaxPayload       = "Maximum Payload Violation"
	textMaxConnections   = "maximum connections exceeded"
	textRevoked          = "User Authentication Revoked"
	textAccountExpired   = "Account Authentication Expired"
	textMaxSubscriptions = "maximum subscriptions exceeded"
	textTooManyTokens    = "Permissions Violation for Subscription to %q, too many tokens"
	textInvalidSubject   = "Invalid Subject"
	textInvalidPublish   = "Invalid Publish Subject"
	textInvalidProtocol  = "invalid client protocol"
	textNoHeaders        = "no responders requires headers support"
	textAuthorization    = "Authorization Violation"
	textAuthTimeout      = "Authentication Timeout"
	textUserExpired      = "User Authentication Expired"

	textAccountConnections = "maximum account active connections exceeded"

	textNoPublish      = "Permissions Violation for Publish to %q"
	textNoReply        = "Permissions Violation for Publish with Reply of %q"
	textNoSubscription = "Permissions Violation for Subscription to %q"
	textNoQueue        = "Permissions Violation for Subscription to %q using queue %q"
	textStale          = "Stale Connection"
)

var (
	errNoHeaders = errors.New("HPUB from a client that announced no headers")
	errPeerError = errors.New("the client sent -ERR")
	// errPayloadNotDrained is for a payload that is larger than maxDrained, too. The connection would be
	// reset in any case. So the broker closes it at once, and the client's write of the payload fails.
	errPayloadNotDrained = fmt.Errorf("%w, and too large to skip", wire.ErrMaxPayload)
)

// violationIn returns the protocol error for an operation that the parser has refused with err.
func (s *session) violationIn(op *wire.Op, err error) *violation {
	if op.Kind == wire.HPub && !s.headers {
		return violationOf(errNoHeaders) // more important than an error in the arguments
	}
	if size, _ := strconv.Atoi(string(op.SizeText)); errors.Is(err, wire.ErrMaxPayload) && size > maxDrained {
		err = errPayloadNotDrained
	}
	return violationOf(err)
}

// violationOf returns the protocol error for an error of the parser. For an error without a
// text below, such as wrong arguments, the client gets no -ERR.
func violationOf(err error) *violation {
	text := ""
	switch {
	case errors.Is(err, wire.ErrUnknownOperation):
		text = textUnknownOperation
	case errors.Is(err, wire.ErrControlLine):
		text = textControlLine
	case errors.Is(err, wire.ErrMaxPayload):
		text = textMaxPayload
	}
	return &violation{text, err}
}

// isPlainPub reports whether op is a message for which handle would only return
// doPublish. Nearly all messages are.
func (s *session) isPlainPub(op *wire.Op) bool {
	return s.quiet && (op.Kind == wire.Pub || op.Kind == wire.HPub && s.headers)
}

// handle handles one operation. It appends the client's reply, such as PONG, to reply and
// returns it. After doSubscribe, the caller appends the reply: an -ERR, or +OK for a verbose
// client.
func (s *session) handle(op *wire.Op, reply []byte) ([]byte, action, *violation) {
	switch op.Kind {
	case wire.Pub, wire.HPub:
		return s.publish(op, reply)
	case wire.Ping:
		reply = append(reply, wire.PongLine...)
		if s.connected && !s.ponged {
			s.ponged = true
			if s.options.Protocol >= 1 {
				return reply, doSendInfo, nil
			}
		}
	case wire.Sub:
		return s.subscribe(op, reply)
	case wire.Unsub:
		return s.acknowledge(reply), doUnsubscribe, nil
	case wire.Connect:
		if err := s.options.Merge(op.Arg); err != nil {
			return reply, doNothing, &violation{"", err}
		}
		return reply, doLogin, nil
	case wire.Info: // has no effect, but must be valid, as in nats-server
		if _, err := wire.ParseInfo(op.Arg); err != nil {
			return reply, doNothing, &violation{"", err}
		}
	case wire.Err:
		return reply, doNothing, &violation{"", errPeerError}
	}
	return reply, doNothing, nil
}

// applyConnect applies the options of a CONNECT, after the login.
func (s *session) applyConnect(reply []byte) ([]byte, *violation) {
	o := &s.options
	refuse := func(text string) ([]byte, *violation) {
		return reply, &violation{text, errors.New("CONNECT: " + text)}
	}
	switch {
	case o.Protocol != 0 && o.Protocol != 1:
		return refuse(textInvalidProtocol)
	case o.Account != "" || o.NewAccount:
		return refuse(textAuthorization)
	case o.NoResponders && (!o.Headers || s.noHeaders):
		return refuse(textNoHeaders)
	}
	s.headers = o.Headers && !s.noHeaders
	s.quiet = !o.Verbose && !o.Pedantic
	s.connected = true
	return s.acknowledge(reply), nil
}

// publish checks a message, but not the client's permission to publish it. For an invalid
// subject, only a pedantic client gets an -ERR. The message is published nevertheless.
func (s *session) publish(op *wire.Op, reply []byte) ([]byte, action, *violation) {
	if op.Kind == wire.HPub && !s.headers {
		return reply, doNothing, &violation{"", errNoHeaders}
	}
	if s.options.Pedantic && !subject.ValidPublish(op.Subject) {
		reply = wire.AppendErr(reply, textInvalidPublish)
	}
	return reply, doPublish, nil
}

func (s *session) subscribe(op *wire.Op, reply []byte) ([]byte, action, *violation) {
	if string(op.Queue) == reservedQueue || !s.permissions.maySubscribe(op.Subject, op.Queue) {
		return wire.AppendErr(reply, subscriptionRefused(op.Subject, op.Queue)), doLogDenied, nil
	}
	return reply, doSubscribe, nil
}

func subscriptionRefused(subject, queue []byte) string {
	if len(queue) == 0 {
		return fmt.Sprintf(textNoSubscription, subject)
	}
	return fmt.Sprintf(textNoQueue, subject, queue)
}

// acknowledge appends +OK if the client is verbose.
func (s *session) acknowledge(reply []byte) []byte {
	if s.options.Verbose {
		reply = append(reply, wire.OKLine...)
	}
	return reply
}
