package testenv

import (
	"log"

	"vigil/internal/testenv/gvisor"
)

func init() {
	if !IsLikeGVisor() {
		return
	}
	if err := gvisor.Imitate(); err != nil {
		log.Fatal(err)
	}
}
