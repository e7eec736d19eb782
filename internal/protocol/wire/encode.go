package wire

//vigil:pure

import "strconv"

// Complete operations without arguments.
const (
	PingLine = "PING\r\n"
	PongLine = "PONG\r\n"
	OKLine   = "+OK\r\n"
	crlf     = "\r\n"
)

// AppendPub appends a PUB. reply may be "".
func AppendPub(dst []byte, subject, reply string, payload []byte) []byte {
	dst = append(dst, "PUB "...)
	dst = append(dst, subject...)
	dst = append(dst, ' ')
	if reply != "" {
		dst = append(dst, reply...)
		dst = append(dst, ' ')
	}
	dst = strconv.AppendInt(dst, int64(len(payload)), 10)
	dst = append(dst, crlf...)
	dst = append(dst, payload...)
	return append(dst, crlf...)
}

// AppendHPub appends an HPUB. header is a header block from [AppendHeader]. reply may be "".
func AppendHPub(dst []byte, subject, reply string, header, payload []byte) []byte {
	dst = append(dst, "HPUB "...)
	dst = append(dst, subject...)
	dst = append(dst, ' ')
	if reply != "" {
		dst = append(dst, reply...)
		dst = append(dst, ' ')
	}
	dst = strconv.AppendInt(dst, int64(len(header)), 10)
	dst = append(dst, ' ')
	dst = strconv.AppendInt(dst, int64(len(header)+len(payload)), 10)
	dst = append(dst, crlf...)
	dst = append(dst, header...)
	dst = append(dst, payload...)
	return append(dst, crlf...)
}

// AppendSub appends a SUB. queue is the queue group, or "".
func AppendSub(dst []byte, subject, queue, sid string) []byte {
	dst = append(dst, "SUB "...)
	dst = append(dst, subject...)
	dst = append(dst, ' ')
	if queue != "" {
		dst = append(dst, queue...)
		dst = append(dst, ' ')
	}
	dst = append(dst, sid...)
	return append(dst, crlf...)
}

// MaxUnsub is the largest number of messages in an UNSUB. If the number has more digits, brokers
// ignore it and end the subscription at once.
const MaxUnsub = 999_999_999

// AppendUnsub appends an UNSUB. The subscription ends after a total of limit messages, or at once if
// limit is 0 or less. A limit above [MaxUnsub] is reduced to MaxUnsub. To end a subscription after
// more messages, count them, and then send an UNSUB with limit 0.
func AppendUnsub(dst []byte, sid string, limit int64) []byte {
	dst = append(dst, "UNSUB "...)
	dst = append(dst, sid...)
	if limit > 0 {
		dst = append(dst, ' ')
		dst = strconv.AppendInt(dst, min(limit, MaxUnsub), 10)
	}
	return append(dst, crlf...)
}

// AppendMsgStart appends the beginning of a MSG for the subscription sid. Append the Tail of a [Pub]
// to complete it. The result is the same as that of [AppendMsg].
func AppendMsgStart(dst, subject []byte, sid string) []byte {
	dst = append(dst, "MSG "...)
	dst = append(dst, subject...)
	dst = append(dst, ' ')
	dst = append(dst, sid...)
	return append(dst, ' ')
}

// AppendMsg appends a published message as the MSG or HMSG for the subscription sid. It is an HMSG if
// op has headers and the argument headers is true. Otherwise it is a MSG without the headers. The
// sizes are copied as text from op.
func AppendMsg(dst []byte, op *Op, sid string, headers bool) []byte {
	if op.HeaderLen > 0 && headers {
		dst = append(dst, "HMSG "...)
		dst = appendRoute(dst, op, sid)
		dst = append(dst, op.HeaderSizeText...)
		dst = append(dst, ' ')
	} else {
		dst = append(dst, "MSG "...)
		dst = appendRoute(dst, op, sid)
		if op.HeaderLen > 0 {
			payload := op.Content[op.HeaderLen:]
			dst = strconv.AppendInt(dst, int64(len(payload)-len(crlf)), 10)
			dst = append(dst, crlf...)
			return append(dst, payload...)
		}
	}
	dst = append(dst, op.SizeText...)
	dst = append(dst, crlf...)
	return append(dst, op.Content...)
}

// appendRoute appends subject, sid and reply subject, with a space after each.
func appendRoute(dst []byte, op *Op, sid string) []byte {
	dst = append(dst, op.Subject...)
	dst = append(dst, ' ')
	dst = append(dst, sid...)
	dst = append(dst, ' ')
	if len(op.Reply) > 0 {
		dst = append(dst, op.Reply...)
		dst = append(dst, ' ')
	}
	return dst
}

// MsgOverhead is the maximum number of bytes that [AppendMsg] adds to the subject, the sid, the reply
// subject and Op.Content.
const MsgOverhead = len("HMSG ") + 4*len(" ") + 2*maxSizeDigits + len(crlf)

// AppendNoResponders appends the response to a request that has no responders. It is a message to the
// reply subject, without a payload. Its headers have the status 503 and the subject of the request.
func AppendNoResponders(dst, reply []byte, sid string, subject []byte) []byte {
	const status = "NATS/1.0 503\r\nNats-Subject: "
	size := int64(len(status) + len(subject) + 2*len(crlf))
	dst = append(dst, "HMSG "...)
	dst = append(dst, reply...)
	dst = append(dst, ' ')
	dst = append(dst, sid...)
	dst = append(dst, ' ')
	dst = strconv.AppendInt(dst, size, 10)
	dst = append(dst, ' ')
	dst = strconv.AppendInt(dst, size, 10)
	dst = append(dst, crlf...)
	dst = append(dst, status...)
	dst = append(dst, subject...)
	return append(dst, crlf+crlf+crlf...)
}

// AppendErr appends an -ERR with text in single quotes. text must not contain a line end.
func AppendErr(dst []byte, text string) []byte {
	dst = append(dst, "-ERR '"...)
	dst = append(dst, text...)
	return append(dst, "'\r\n"...)
}
