package main

import (
	"encoding/pem"

	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// publicCAs returns Mozilla's root certificates as a PEM file for the image. They come from a module, because the build
// machine may also trust private CAs. Update the module before a release:
//
//	go get -C packaging golang.org/x/crypto/x509roots/fallback@latest
func publicCAs() []byte {
	text := []byte("Root certificates from Mozilla's NSS. License: https://mozilla.org/MPL/2.0/\n")
	for ca := range bundle.Roots() {
		if ca.Constraint != nil { // Mozilla distrusts its newer certificates, and a PEM file cannot express that
			continue
		}
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Certificate})...)
	}
	return text
}
