package jsapi

//vigil:pure

import (
	"fmt"
	"strings"
	"unicode"
)

// Keys in the metadata of a stream that vigil move takes to a cluster.
const (
	// MoveConfigKey is set when the stream gives up its subjects. It has the configuration from before, as JSON.
	MoveConfigKey = "vigil.move.config"
	// MoveDomainKey and MoveAddressKey are set when the stream is sealed. They have the cluster's JetStream domain,
	// and the address of one of its servers. Both can be missing.
	MoveDomainKey  = "vigil.move.domain"
	MoveAddressKey = "vigil.move.address"
)

// IsMoved reports whether a stream with these settings is the copy that a move has left at the old place.
func IsMoved(sealed bool, metadata map[string]string) bool {
	return sealed && metadata[MoveConfigKey] != ""
}

// Moved returns the error for an attempt to read such a copy. Its description names the new place, and fits into the
// status line of a header. It has the code of a sealed stream: for "not found", clients drop the description.
func Moved(stream string, metadata map[string]string) *Error {
	text := fmt.Sprintf("stream %s was moved to a NATS cluster; connect to the cluster", stream)
	if address := metadata[MoveAddressKey]; address != "" {
		text += fmt.Sprintf(" at %.300s", address)
	}
	if domain := metadata[MoveDomainKey]; domain != "" {
		text += fmt.Sprintf(", or use the JetStream domain %.300s", domain)
	}
	printable := func(r rune) rune {
		if unicode.IsControl(r) {
			return '?'
		}
		return r
	}
	return &Error{Code: 400, ErrCode: ErrSealed, Description: strings.Map(printable, text)}
}
