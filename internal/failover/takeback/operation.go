package takeback

//vigil:pure

import "bytes"

// Operation returns the length of the first operation in a client's output, and whether it is a whole message. The guard
// calls it for each published message, so it reads only the size, and not the other arguments as wire.Parser does.
func Operation(data []byte) (length int, publishes bool) {
	end := bytes.IndexByte(data, '\n') + 1
	if end == 0 {
		return len(data), false
	}
	if end < len("PUB a 0\r\n") || string(data[:4]) != "PUB " && string(data[:5]) != "HPUB " {
		return end, false
	}
	var size int64
	for i, unit := end-len("0\r\n"), int64(1); data[i] != ' '; i, unit = i-1, unit*10 {
		digit := data[i] - '0'
		if digit > 9 || unit > 1e10 {
			return len(data), false
		}
		size += int64(digit) * unit
	}
	if size > int64(len(data)-end-len("\r\n")) {
		return len(data), false
	}
	return end + int(size) + len("\r\n"), true
}
