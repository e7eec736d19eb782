package udp

//vigil:pure

import "crypto/rand"

// nonce is the random number that a probe and its answer share.
type nonce [12]byte

// packetSize is the size of a probe, and of an answer.
const packetSize = 4 + len(nonce{})

const probeMark, answerMark = "VHB?", "VHB!"

// newNonce returns a random nonce. rand.Read never returns an error.
func newNonce() (n nonce) {
	rand.Read(n[:])
	return n
}

func appendProbe(b []byte, n nonce) []byte  { return append(append(b, probeMark...), n[:]...) }
func appendAnswer(b []byte, n nonce) []byte { return append(append(b, answerMark...), n[:]...) }

func parseProbe(b []byte) (nonce, bool)  { return parse(b, probeMark) }
func parseAnswer(b []byte) (nonce, bool) { return parse(b, answerMark) }

func parse(b []byte, mark string) (n nonce, ok bool) {
	if len(b) != packetSize || string(b[:len(mark)]) != mark {
		return n, false
	}
	return nonce(b[len(mark):]), true
}
