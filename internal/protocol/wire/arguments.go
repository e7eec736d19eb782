package wire

//vigil:pure

// maxSizeDigits is the maximum number of digits of a size, as in nats-server. A number with nine
// digits cannot overflow an int, and no message may be larger.
const maxSizeDigits = 9

// parseSize returns the value of a number with at most nine digits, or -1 for anything else.
func parseSize(text []byte) int {
	if len(text) == 0 || len(text) > maxSizeDigits {
		return -1
	}
	n := 0
	for _, c := range text {
		if c < '0' || c > '9' {
			return -1
		}
		n = n*10 + int(c-'0')
	}
	return n
}

// maxArguments is the maximum number of arguments: HMSG with a reply subject has five.
const maxArguments = 5

// splitFields splits arg at spaces and tabs, and returns the number of fields, or maxArguments+1 if
// there are too many. If a field contains a carriage return, it returns -1, because some clients
// treat a carriage return as a space. With one in a subject, a publisher could add arguments to the
// MSG that these clients receive.
func splitFields(arg []byte, fields *[maxArguments][]byte) int {
	n := 0
	for start := 0; start < len(arg); start++ {
		end := endOfWord(arg, start)
		for ; end < len(arg) && !isSpace(arg[end]); end = endOfWord(arg, end+1) {
			if arg[end] == '\r' { // any other control character is part of a field
				return -1
			}
		}
		if end == start {
			continue
		}
		if n == maxArguments {
			return n + 1
		}
		fields[n] = arg[start:end:end] // without spare capacity, so that append never changes arg
		n++
		start = end
	}
	return n
}

// IsArgument reports whether text can be one argument of a control line: it is not empty, and has no space, tab or
// line end.
func IsArgument(text []byte) bool {
	for i := endOfWord(text, 0); i < len(text); i = endOfWord(text, i+1) {
		if c := text[i]; isSpace(c) || c == '\r' || c == '\n' {
			return false
		}
	}
	return len(text) > 0
}

// parseMessage parses the arguments of PUB, HPUB, MSG and HMSG, and returns the total size. Only
// MSG and HMSG have a sid, and only HPUB and HMSG have a header size. reply is optional:
//
//	subject [sid] [reply] [header size] total size
func parseMessage(kind Kind, arg []byte, op *Op) (size int, err error) {
	var fields [maxArguments][]byte
	n := splitFields(arg, &fields)
	want, replyIndex := 2, 1 // want is the number of fields if there is no reply subject
	if kind == Msg || kind == HMsg {
		want, replyIndex = 3, 2
		op.SID = fields[1]
	}
	hasHeader := kind == HPub || kind == HMsg
	if hasHeader {
		want++
	}
	op.Subject, op.Reply = fields[0], nil
	switch n {
	case want:
	case want + 1:
		op.Reply = fields[replyIndex]
	default:
		return 0, ErrArguments
	}
	op.SizeText, op.HeaderLen = fields[n-1], 0
	size = parseSize(op.SizeText)
	if size < 0 {
		return 0, ErrArguments
	}
	if hasHeader {
		op.HeaderSizeText = fields[n-2]
		op.HeaderLen = parseSize(op.HeaderSizeText)
		if op.HeaderLen < 0 || op.HeaderLen > size {
			return 0, ErrArguments
		}
	}
	return size, nil
}

// parseSub parses "subject [queue] sid".
func parseSub(arg []byte, op *Op) error {
	var f [maxArguments][]byte
	switch splitFields(arg, &f) {
	case 2:
		op.Subject, op.Queue, op.SID = f[0], nil, f[1]
	case 3:
		op.Subject, op.Queue, op.SID = f[0], f[1], f[2]
	default:
		return ErrArguments
	}
	return nil
}

// parseUnsub parses "sid [max]". If max is missing or not a valid number, op.Max is 0: the subscription ends at once.
func parseUnsub(arg []byte, op *Op) error {
	var f [maxArguments][]byte
	switch splitFields(arg, &f) {
	case 1:
		op.SID, op.Max = f[0], 0
	case 2:
		op.SID, op.Max = f[0], int64(max(parseSize(f[1]), 0))
	default:
		return ErrArguments
	}
	return nil
}
