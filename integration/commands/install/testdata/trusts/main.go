// Command trusts fails unless the system's CAs verify the PEM certificate on its standard input.
package main

import (
	"crypto/x509"
	"encoding/pem"
	"io"
	"log"
	"os"
)

func main() {
	text, err := io.ReadAll(os.Stdin)
	block, _ := pem.Decode(text)
	if block == nil {
		log.Fatal("no certificate; read error: ", err)
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err == nil {
		_, err = cert.Verify(x509.VerifyOptions{})
	}
	if err != nil {
		log.Fatal(err)
	}
}
